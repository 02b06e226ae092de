# Java ignores HOME.
export GRADLE_USER_HOME="$HOME/.gradle" GRADLE_OPTS=-Dorg.gradle.daemon=false

# The output is random, so only the cache can give the reader the same one.
echo "rootProject.name = 'shop'" >settings.gradle
cat >build.gradle <<'END'
task build {
    inputs.property('version', 1)
    outputs.file('out').withPropertyName('out')
    outputs.cacheIf { true }
    doLast { file('out').text = UUID.randomUUID().toString() }
}
END

writer() {
	step 1
	cp out "$shared"
}

reader() {
	step 1
	cmp out "$shared/out"
}

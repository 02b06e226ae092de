# Java ignores HOME.
export GRADLE_USER_HOME="$HOME/.gradle" GRADLE_OPTS=-Dorg.gradle.daemon=false
export CACHE_URL=$url CACHE_TOKEN=$token CACHE_CA="$(cat "$ca")"

# The output is random, so only the cache can give the reader the same one.
echo "rootProject.name = 'shop'" >settings.gradle
cat >build.gradle <<'END'
task miss {
    inputs.property('home', System.getenv('HOME'))
    outputs.file('miss').withPropertyName('miss')
    outputs.cacheIf { true }
    doLast { file('miss').text = 'miss' }
}
task build(dependsOn: miss) {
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

# The reader may not store the task that it misses. It must still get the next one from the cache.
reader() {
	export CACHE_TOKEN=$read_token CACHE_PUSH=false
	step 1
	cmp out "$shared/out"
}

# The output is random, so only the cache can give the reader the same one.
: >WORKSPACE
echo 'genrule(name = "random", outs = ["out"], cmd = "head -c 100000 /dev/urandom >$@")' >BUILD
cat >~/.bazelrc <<END
startup --batch --output_user_root=$HOME/bazel
build --spawn_strategy=local
END

writer() {
	step 1
	cp bazel-bin/out "$shared"
}

reader() {
	step 1
	cmp bazel-bin/out "$shared/out"
}

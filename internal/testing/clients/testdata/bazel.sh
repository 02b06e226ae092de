# The output is random, so only the cache can give the reader the same one.
: >WORKSPACE
echo 'genrule(name = "random", outs = ["out"], cmd = "head -c 100000 /dev/urandom >$@")' >BUILD
cat >~/.bazelrc <<END
startup --batch --output_user_root=$HOME/bazel
build --spawn_strategy=local
END

trust_store

# build runs the recipe, and takes the hits and misses from Bazel's summary.
build() {
	step 1 2>log || { cat log; exit 1; }
	count() { sed -n "s/^INFO: [0-9]* process.* \([0-9]*\) $1.*/\1/p" log | grep . || echo 0; }
	echo "$(count 'remote cache hit') $(count local)" >counts
}

writer() {
	build
	cp bazel-bin/out "$shared"
}

reader() {
	build
	cmp bazel-bin/out "$shared/out"
}

echo 'int main(void) { return 7; }' >main.c

count() {
	ccache --print-stats >stats
	awk '$1 == "remote_storage_read_hit" { hits = $2 } $1 == "remote_storage_read_miss" { print hits, $2 }' stats >counts
}

build() {
	step 1
	curl -fsS --retry 20 --retry-delay 1 --retry-connrefused http://127.0.0.1:8480/_health
	step 2
}

writer() {
	build
	count
	cp main.o "$shared"
}

reader() {
	build
	count
	grep '^remote_storage_hit[[:space:]][1-9]' stats
	grep '^cache_miss[[:space:]]0$' stats
	cmp main.o "$shared/main.o"
}

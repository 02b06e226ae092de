echo 'int main(void) { return 7; }' >main.c

count() {
	ccache --print-stats >stats
	awk '$1 == "remote_storage_read_hit" { hits = $2 } $1 == "remote_storage_read_miss" { print hits, $2 }' stats >counts
}

writer() {
	step 1
	count
	cp main.o "$shared"
}

reader() {
	step 1
	count
	grep '^remote_storage_hit[[:space:]][1-9]' stats
	grep '^cache_miss[[:space:]]0$' stats
	cmp main.o "$shared/main.o"
}

echo 'int main(void) { return 7; }' >main.c

writer() {
	step 1
	cp main.o "$shared"
}

reader() {
	step 1
	ccache --print-stats >stats
	grep '^remote_storage_hit[[:space:]][1-9]' stats
	grep '^cache_miss[[:space:]]0$' stats
	cmp main.o "$shared/main.o"
}

# A failure must show, not be retried.
export RCLONE_RETRIES=1

writer() {
	mkdir -p photos/2030/may
	random 3000000 >photos/large.jpg
	: >photos/empty
	echo old >photos/changed
	echo gone >photos/2030/may/deleted
	echo odd >'photos/2030/a b+c%20&<ü>?#.jpg'
	step 1
	step 2
	echo new >photos/changed # of the same size
	rm -r photos/2030/may
	step 2
	cp -r photos "$shared"
	# A file that outgrows the limit keeps its earlier value.
	truncate -s 65M photos/large.jpg
	fails step 2
	seq 1000 | gzip >"$shared/photos/packed"
	curl -fsS --cacert "$ca" -u ":$token" -H 'Content-Encoding: gzip' -T "$shared/photos/packed" "$url/files/photos/packed"
}

reader() {
	step 1
	step 3
	diff -r photos "$shared/photos"
	rm photos/large.jpg
	echo later >photos/added
	step 2
}

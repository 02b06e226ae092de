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
}

reader() {
	step 1
	step 3
	diff -r photos "$shared/photos"
	rm photos/large.jpg
	echo later >photos/added
	step 2
}

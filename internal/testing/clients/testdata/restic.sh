echo secret >~/restic.password

writer() {
	mkdir -p photos/2030
	echo kept >photos/2030/small.jpg
	step 1
	step 2
	# The second snapshot of a day replaces the first, so restic also deletes data.
	for _ in 1 2; do
		random 3000000 >photos/large.jpg
		step 3
	done
	cp -r photos "$shared"
}

reader() {
	token=$read_token
	step 1
	step 4
	diff -r restored/photos "$shared/photos"
}

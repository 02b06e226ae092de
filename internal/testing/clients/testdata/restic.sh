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
	fill_quota
	fails estorajed_as "$token" destroy -prefix restic/ -yes
	step 5
	random 3000000 >photos/large.jpg
	step 3
	cp -r photos "$shared"
}

estorajed_as() { as=$1 && shift && ESTORAJED_URL=$url ESTORAJED_CACERT=$ca ESTORAJED_TOKEN=$as estorajed "$@"; }

# Each write leaves a version, until not even restic's lock fits.
fill_quota() {
	for size in 1000000 100000 1; do
		while random $size >filler && curl -fsS --cacert "$ca" -H "Authorization: Bearer $token" -T filler "$url/restic/filler"; do :; done
	done
}

reader() {
	token=$read_token
	step 1
	step 4
	diff -r restored/photos "$shared/photos"
}

writer() {
	random 30000000 | tee "$shared/report.pdf" >report.pdf
	step 1
	step 2
}

reader() {
	token=$read_token
	random 1000 >report.pdf # an earlier version
	step 1
	step 3
	cmp report.pdf "$shared/report.pdf"
	url=$url/downloads/missing
	fails step 3
	cmp report.pdf "$shared/report.pdf"
}

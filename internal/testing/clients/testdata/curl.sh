writer() {
	random 3000000 | tee "$shared/report.pdf" >report.pdf
	step 1
	step 2
}

reader() {
	step 1
	step 3
	cmp report.pdf "$shared/report.pdf"
}

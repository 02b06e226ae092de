writer() {
	random 30000000 | tee "$shared/report.pdf" >report.pdf
	step 1
	step 2
}

reader() {
	# The start differs from the stored value, so the result shows that only the rest was fetched.
	random 1000 | tee want >report.pdf
	tail -c +1001 "$shared/report.pdf" >>want
	step 1
	step 3
	cmp report.pdf want
}

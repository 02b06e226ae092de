export GIT_CONFIG_NOSYSTEM=1 GIT_TERMINAL_PROMPT=0
git config --global user.name Test
git config --global user.email test@example.org

writer() {
	git init -b main shop
	for message in first second; do
		random 100000 >shop/data
		git -C shop add data
		git -C shop commit -m $message
		step 1
	done
	fails publish git/shop.git/HEAD git/missing
	git -C shop rev-parse HEAD >"$shared/head"
}

reader() {
	token=$read_token
	step 2
	git -C shop fsck
	git -C shop rev-parse HEAD | cmp - "$shared/head"
}

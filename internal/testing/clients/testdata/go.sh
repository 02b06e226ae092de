export GOTOOLCHAIN=local GOSUMDB=off GOFLAGS=-modcacherw
go telemetry off

# A capital letter is escaped in the proxy's paths.
printf '%s\n' 'module example.org/shop' 'go 1.22' 'require example.org/Cart.git v1.2.3' >go.mod

writer() {
	# The dependency comes from a local repository.
	git config --global user.name Test
	git config --global user.email test@example.org
	git config --global "url.file://$HOME/cart.insteadOf" https://example.org/Cart
	git init -b main ~/cart
	echo 'module example.org/Cart.git' >~/cart/go.mod
	random 100000 | tee "$shared/data" >~/cart/data
	git -C ~/cart add .
	git -C ~/cart commit -m first
	git -C ~/cart tag v1.2.3
	export GOPROXY=direct GIT_ALLOW_PROTOCOL=file:https
	step 1
}

reader() {
	step 2
	cmp "$HOME/go/pkg/mod/example.org/!cart.git@v1.2.3/data" "$shared/data"
}

# Each machine has its Nix store in its home folder, and knows no public cache.
export NIX_CONF_DIR="$HOME/etc"
mkdir "$NIX_CONF_DIR"
printf '%s\n' "store = $HOME/root" 'substituters =' 'build-users-group =' >"$NIX_CONF_DIR/nix.conf"

writer() {
	random 2000000 >"$shared/data"
	path=$(nix-store --add "$shared/data")
	echo "$path" >"$shared/path"
	step 1
	step 2
	step 3
	cp cache.pub "$shared"
}

reader() {
	cp "$shared/cache.pub" .
	path=$(cat "$shared/path")
	step 2
	step 4
	cmp "$HOME/root$path" "$shared/data"
	nix --extra-experimental-features nix-command store verify --sigs-needed 1 "$path"
}

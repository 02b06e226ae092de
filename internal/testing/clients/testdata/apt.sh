writer() {
	# apt escapes the + and the ~ of this version in URLs.
	umask 022
	mkdir -p shop/DEBIAN debian
	printf '%s\n' 'Package: shop' 'Version: 1.0+b1~rc' 'Architecture: all' 'Maintainer: t <t@example.org>' 'Description: shop' >shop/DEBIAN/control
	random 100000 >shop/data
	dpkg-deb --build shop debian
	step 1
	cp debian/*.deb "$shared/shop.deb"
}

reader() {
	# apt uses none of this machine's own settings and lists.
	mkdir -p ~/etc/apt.conf.d ~/etc/preferences.d ~/etc/sources.list.d ~/etc/auth.conf.d ~/state/lists/partial ~/cache
	export APT_CONFIG="$HOME/apt.conf"
	cat >"$APT_CONFIG" <<END
Dir::Etc "$HOME/etc";
Dir::State "$HOME/state";
Dir::State::status "/dev/null";
Dir::Cache "$HOME/cache";
APT::Sandbox::User "$(id -un)";
END
	step 2
	mv estorajed.list ~/etc/sources.list.d
	mv estorajed.conf ~/etc/auth.conf.d
	mv 50estorajed ~/etc/apt.conf.d
	step 3
	cmp shop_*.deb "$shared/shop.deb"
	apt-get update --error-on=any
}

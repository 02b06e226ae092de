#!/bin/busybox sh
# The first process of the virtual machine in TestPlatform386StoresAndReadsKeys.
set -e
/bin/busybox --install -s /bin
trap 'poweroff -f' EXIT
mkdir -p /proc /dev /data
mount -t proc proc /proc
mount -t devtmpfs dev /dev
mount -t tmpfs data /data
ip link set lo up

url=http://127.0.0.1:8000
start() {
	/estorajed -name n1 -host 127.0.0.1 -dataPath /data/n1 &
	node=$!
	until wget -q -O /dev/null $url/_ready 2>/dev/null; do # the test's deadline ends this loop
		kill -0 $node
		usleep 200000
	done
}
check() {
	for lines in $sizes; do
		wget -q -O /got $url/Key/$lines
		seq $lines | cmp - /got
	done
}

sizes='1 1000 500000' # lines of a value; the last value has 3 MB, and so bypasses the journal
/estorajed -version
start
for lines in $sizes; do
	seq $lines >/value
	wget -q -O /dev/null --post-file /value $url/Key/$lines
done
check
kill -9 $node
wait $node || true
start
check
kill $node
wait $node
echo 'all values were read back'

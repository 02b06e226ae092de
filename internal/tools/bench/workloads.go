package main

import (
	"fmt"
	"net/http"
)

// A workload is one row of the comparison with etcd.
type workload struct {
	operation
	callers   int
	valueSize int
	keys      int  // number of keys that the requests are spread over; 0 means a new key for each request
	firstKey  int  // number of the first of those keys
	mixed     bool // every fifth request is a write
	usual     bool // the row belongs to the first table, which includes the bare server
	setup
}

// A setup is a way to run the daemons. Rows with the same setup share a cluster.
type setup struct {
	cacheFlag string
	caddy     bool // requests go through Caddy, with TLS and a token
}

const (
	largeKeys    = 32 // keys of each large size; few, because etcd keeps every version
	largeCallers = 8
	hotCallers   = 32
	mixedKeys    = 60_000
	// largeCacheFlag is the default on a machine with 2 GiB or more.
	largeCacheFlag = "-cache-size=256MiB"
	// smallCacheFlag gives a node's cache room for a quarter of mixedKeys, each with a value of 1 KiB and its overhead.
	smallCacheFlag = "-cache-size=20MiB"
	// keysPerRange is the distance between ranges of key numbers. No load writes that many keys.
	keysPerRange = 1_000_000
	keyRanges    = 999 // ranges for new keys that fit into keyDigits
)

// workloads returns the rows in the order in which they are measured. Large values come last, because they slow down
// what follows.
func (b *bench) workloads() (list []workload) {
	ops := operations()
	get, post := ops[0], ops[len(ops)-1]
	add := func(op operation, detail string, w workload) {
		w.operation = op
		w.title += detail
		list = append(list, w)
	}
	var crowds []int
	for _, conns := range b.conns {
		if conns >= numNodes { // with fewer, some nodes would have no connection
			crowds = append(crowds, conns)
		}
	}
	for _, op := range ops {
		for _, callers := range crowds {
			add(op, "", workload{callers: callers, valueSize: b.valueSize, keys: sharedKeys, usual: true})
		}
	}
	for _, op := range []operation{get, post} {
		add(op, "", workload{callers: 1, valueSize: b.valueSize, keys: sharedKeys})
	}
	mix := operation{"1 POST to 4 GET", http.MethodGet, false, get.etcdRoundTrips}
	everyday := workload{callers: hotCallers, valueSize: b.valueSize, keys: mixedKeys, firstKey: keysPerRange - mixedKeys, mixed: true}
	everyday.cacheFlag = largeCacheFlag
	add(mix, "", everyday)
	everyday.cacheFlag = smallCacheFlag
	add(mix, ", keys four times the cache", everyday)
	const throughCaddy = ", TLS and a token, through Caddy"
	everyday.setup = setup{largeCacheFlag, true}
	add(get, throughCaddy, workload{callers: hotCallers, valueSize: b.valueSize, keys: sharedKeys, setup: everyday.setup})
	add(mix, throughCaddy, everyday)
	add(post, ", one hot key", workload{callers: hotCallers, valueSize: b.valueSize, keys: 1})
	for _, callers := range crowds {
		add(post, ", new keys", workload{callers: callers, valueSize: b.valueSize})
	}
	for i, size := range []struct {
		name  string
		bytes int
	}{{"100 KiB", 100 << 10}, {"1 MiB", 1 << 20}} {
		for _, op := range []operation{get, post} {
			add(op, ", "+size.name, workload{callers: largeCallers, valueSize: size.bytes, keys: largeKeys, firstKey: sharedKeys + i*largeKeys})
		}
	}
	return list
}

func (w workload) String() string { return fmt.Sprintf("%s (callers: %d)", w.title, w.callers) }

// load returns the workload as a load without a target or a duration.
func (w workload) load() load {
	return load{
		Method: w.method, Mixed: w.mixed, Eventual: w.eventual, Conns: w.callers, Keys: w.keys, First: w.firstKey, ValueSize: w.valueSize,
		Shed: w.keys == 1, // a node may refuse writes that queue for one key; they do not count as served
	}
}

// defersWork reports whether a daemon under this workload puts off a large part of its work: the writing of key files.
// A hot key has only one file, large values are written at once, and one caller leaves the daemon time.
func (w workload) defersWork() bool {
	return w.mixed || w.method == http.MethodPost && w.callers > 1 && (w.keys == 0 || w.keys == sharedKeys)
}

package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// A load describes one run of the load generator. Each connection sends a request, waits for the whole response, and
// sends the next request, until Duration has elapsed or Count requests have been sent.
type load struct {
	Port          int
	Hosts         int           // number of consecutive server addresses, starting at 127.0.0.1; 0 means 1
	FirstHost     int           // index of the server that gets the first connection
	Etcd          bool          // the servers are etcd members; the method POST stands for etcd's Put
	SeparateConns bool          // with Etcd: open Conns connections, instead of one per member
	Plain         bool          // use Go's HTTP client without TLS, instead of raw sockets
	CA            string        // path of a CA certificate; if set, use Go's HTTP client with TLS
	Token         string        // with Plain or CA: sent with each request
	Method        string        // GET, POST or PUT
	Mixed         bool          // with GET: every fifth request is a POST
	Eventual      bool          // GETs are eventually consistent
	Conns         int           // concurrent connections; with Etcd, concurrent callers
	Keys          int           // if set, key numbers are drawn at random from [First, First+Keys)
	First         int           // if Keys is 0, the key numbers are First, First+1, ...
	Count         int           // number of requests; 0 means as many as fit into Duration
	Duration      time.Duration // duration of the load; 0 means until Count is reached
	ValueSize     int           // value size in bytes, sent by a POST and expected by a GET
	AllLatencies  bool          // return every latency in result.All
	Shed          bool          // count overload responses in result.Shed, instead of failing
}

// A result is what the generator measured. If any response has an unexpected status, the generator returns an error
// instead.
type result struct {
	Requests int // requests that succeeded
	Shed     int // requests that were refused for overload; not counted in Requests
	Elapsed  time.Duration
	P50, P99 time.Duration
	All      []time.Duration `json:",omitempty"` // all latencies, sorted; set only with load.AllLatencies
	Busy     float64         // the generator's CPU utilization; near 1, the generator is the bottleneck
}

// rate returns the requests per second.
func (r result) rate() float64 { return float64(r.Requests) / r.Elapsed.Seconds() }

// hostOf returns the index of the server for the i-th connection.
func (l load) hostOf(i int) int { return (l.FirstHost + i) % max(l.Hosts, 1) }

// methodOf returns the method of the n-th request.
func (l load) methodOf(n int) string {
	if l.Mixed && n%5 == 0 {
		return "POST"
	}
	return l.Method
}

// runGenerator implements 'bench load': it runs the load that its argument has as JSON, and prints the result as JSON.
func runGenerator(args []string) error {
	var l load
	if err := json.Unmarshal([]byte(strings.Join(args, "")), &l); err != nil {
		return fmt.Errorf("the load: %w", err)
	}
	run := load.run
	switch {
	case l.Etcd:
		run = load.runEtcd
	case l.Plain || l.CA != "":
		run = load.runHTTP
	}
	r, err := run(l)
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(r)
}

const (
	keyDigits           = 9
	maxResponseBytes    = 64 << 10         // largest response in bytes, headers included, unless the value is larger
	responseHeaderBytes = 4 << 10          // buffer space for the headers or for an error response
	responseTimeout     = 30 * time.Second // the load fails if no response arrives for this long
	initialLatencyCap   = 1 << 20          // initial capacity of generator.latencies
)

// keyName returns the n-th key. All keys have the same length.
func keyName(n int) string { return fmt.Sprintf("k%0*d", keyDigits, n) }

// A generator runs a load in one thread. It reads and writes the sockets directly and waits for them with epoll, so
// that it uses less CPU time than the servers that it measures.
type generator struct {
	load
	requests  map[string][]byte // templates by method; generator.send fills in the key's digits
	rng       *rand.Rand
	sent      int
	shed      int
	latencies []time.Duration
	start     time.Time
	conns     map[int32]*connection // by file descriptor
	epollFD   int
}

// A connection has at most one request in flight.
type connection struct {
	fd       int
	method   string
	sentAt   time.Time
	buf      []byte
	received int // number of response bytes received so far
}

// run runs the load.
func (l load) run() (result, error) {
	runtime.LockOSThread()
	g := &generator{load: l, rng: rand.New(rand.NewPCG(1, 2)), latencies: make([]time.Duration, 0, initialLatencyCap), conns: make(map[int32]*connection)}
	g.requests = map[string][]byte{"POST": g.buildRequest("POST"), l.Method: g.buildRequest(l.Method)}
	if err := g.connect(); err != nil {
		return result{}, err
	}
	cpuBefore := processCPUTime()
	if err := g.eventLoop(); err != nil {
		return result{}, err
	}
	r := summarize(g.latencies, time.Since(g.start), processCPUTime()-cpuBefore)
	r.Shed = g.shed
	if g.AllLatencies {
		r.All = g.latencies
	}
	return r, nil
}

// summarize computes the result of a load from its latencies, which it sorts in place.
func summarize(latencies []time.Duration, elapsed, cpu time.Duration) result {
	slices.Sort(latencies)
	return result{
		Requests: len(latencies), Elapsed: elapsed,
		P50: percentile(latencies, 0.5), P99: percentile(latencies, 0.99),
		Busy: float64(cpu) / float64(elapsed),
	}
}

// processCPUTime returns the processor time that this process has used so far.
func processCPUTime() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u) // cannot fail with these arguments
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// buildRequest builds a request. Only the key changes from one request to the next.
func (g *generator) buildRequest(method string) []byte {
	var b bytes.Buffer
	fmt.Fprintf(&b, "%s /%s", method, keyName(0))
	if g.Eventual {
		b.WriteString("?consistency=eventual")
	}
	b.WriteString(" HTTP/1.1\r\nHost: localhost\r\n")
	if method == "GET" {
		return append(b.Bytes(), "\r\n"...)
	}
	fmt.Fprintf(&b, "Content-Type: application/octet-stream\r\nContent-Length: %d\r\n\r\n", g.ValueSize)
	return append(b.Bytes(), bytes.Repeat([]byte{'v'}, g.ValueSize)...)
}

func (g *generator) connect() (err error) {
	if g.epollFD, err = unix.EpollCreate1(0); err != nil {
		return err
	}
	size := maxResponseBytes
	if g.Method == "GET" {
		size = max(size, g.ValueSize+responseHeaderBytes)
	}
	if g.Shed {
		size = g.ValueSize + responseHeaderBytes // there are many connections, so each gets a small buffer
	}
	for i := range g.Conns {
		fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM, 0)
		if err != nil {
			return err
		}
		host := [4]byte{127, 0, 0, byte(1 + g.hostOf(i))}
		if err := unix.Connect(fd, &unix.SockaddrInet4{Port: g.Port, Addr: host}); err != nil {
			return fmt.Errorf("connect to port %d of %v: %w", g.Port, host, err)
		}
		if err := unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NODELAY, 1); err != nil {
			return err
		}
		event := unix.EpollEvent{Events: unix.EPOLLIN, Fd: int32(fd)}
		if err := unix.EpollCtl(g.epollFD, unix.EPOLL_CTL_ADD, fd, &event); err != nil {
			return err
		}
		g.conns[int32(fd)] = &connection{fd: fd, buf: make([]byte, size)}
	}
	return nil
}

// eventLoop sends requests until the load is over, and returns when the last one is answered.
func (g *generator) eventLoop() error {
	g.start = time.Now()
	for _, c := range g.conns {
		if g.done(g.start) {
			break
		}
		if err := g.send(c, time.Now()); err != nil {
			return err
		}
	}
	events := make([]unix.EpollEvent, g.Conns)
	for len(g.latencies)+g.shed < g.sent {
		n, err := unix.EpollWait(g.epollFD, events, int(responseTimeout.Milliseconds()))
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil {
			return err
		}
		if n == 0 {
			return fmt.Errorf("no answer within %v", responseTimeout)
		}
		for _, e := range events[:n] {
			if err := g.receive(g.conns[e.Fd]); err != nil {
				return err
			}
		}
	}
	return nil
}

// done reports whether the load has reached its request count or its duration.
func (g *generator) done(now time.Time) bool {
	return g.Count > 0 && g.sent >= g.Count || g.Duration > 0 && now.Sub(g.start) >= g.Duration
}

// send writes the next request.
func (g *generator) send(c *connection, now time.Time) error {
	n := g.First + g.sent
	if g.Keys > 0 {
		n = g.First + g.rng.IntN(g.Keys)
	}
	c.method = g.methodOf(g.sent)
	request, digits := g.requests[c.method], len(c.method)+len(" /k")
	for i := digits + keyDigits - 1; i >= digits; i-- {
		request[i] = byte('0' + n%10)
		n /= 10
	}
	g.sent++
	c.sentAt = now
	for rest := request; len(rest) > 0; { // a signal may interrupt the write of a large value
		written, err := unix.Write(c.fd, rest)
		if err != nil && !errors.Is(err, unix.EINTR) {
			return err
		}
		rest = rest[max(written, 0):]
	}
	return nil
}

// receive reads what has arrived. Once the response is complete, receive sends the next request.
func (g *generator) receive(c *connection) error {
	n, err := unix.Read(c.fd, c.buf[c.received:])
	if err != nil {
		return err
	}
	if n == 0 {
		return fmt.Errorf("the server closed a connection; response received so far: %q", c.buf[:c.received])
	}
	c.received += n
	shed := g.Shed && isOverloadResponse(c.buf[:c.received])
	method := c.method
	if shed {
		method = anyMethod
	}
	isComplete, err := responseComplete(c.buf[:c.received], method, g.ValueSize)
	if err != nil || !isComplete {
		return err
	}
	now := time.Now()
	if shed {
		g.shed++
	} else {
		g.latencies = append(g.latencies, now.Sub(c.sentAt))
	}
	c.received = 0
	if g.done(now) {
		return nil
	}
	return g.send(c, now)
}

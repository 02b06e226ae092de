package acceptance

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/poll"
	"github.com/estorajed/estorajed/internal/testing/rig"
)

// A pacedReader simulates a slow client: it pauses before each chunk of data.
type pacedReader struct {
	io.Reader
	pause     time.Duration
	chunkSize int // bytes between two pauses

	left int // bytes until the next pause
}

func (p *pacedReader) Read(b []byte) (int, error) {
	if p.left == 0 {
		<-time.After(p.pause)
		p.left = p.chunkSize
	}
	n, err := p.Reader.Read(b[:min(len(b), p.left)])
	p.left -= n
	return n, err
}

// The balancer must tolerate slow links and pausing clients, just as a node does. The transfers here outlast the
// balancer's own timeouts of 30 s and 60 s.
func TestBalancerWaitsForSlowClients(t *testing.T) {
	const size = 6_000_000
	value := bytes.Repeat([]byte("0123456789"), size/10)
	n := newFakeNode(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			_, _ = w.Write(value)
			return
		}
		got, err := io.Copy(io.Discard, r.Body)
		fmt.Fprint(w, got, err)
	})
	address := rig.StartBalancer(t, []string{n.address}).Address()
	paces := []pacedReader{{pause: time.Second, chunkSize: 75_000}, {pause: 65 * time.Second, chunkSize: size + 1}}
	wait := startConcurrently(2*len(paces), func(i int) error {
		pace := paces[i/2]
		if i%2 == 0 {
			pace.Reader = bytes.NewReader(value)
			req, err := http.NewRequestWithContext(t.Context(), http.MethodPut, "http://"+address+"/up", &pace)
			if err != nil {
				return err
			}
			req.ContentLength = size
			resp, err := http.DefaultClient.Do(req)
			if err != nil {
				return fmt.Errorf("upload %d: %w", i/2, err)
			}
			defer resp.Body.Close()
			body, err := io.ReadAll(resp.Body)
			if want := fmt.Sprint(size, error(nil)); string(body) != want {
				return fmt.Errorf("upload %d: the node got %q, want %q: %w", i/2, body, want, errors.Join(err, errors.New(resp.Status)))
			}
			return nil
		}
		resp, err := http.Get("http://" + address + "/down")
		if err != nil {
			return fmt.Errorf("download %d: %w", i/2, err)
		}
		defer resp.Body.Close()
		pace.Reader = resp.Body
		if got, err := io.Copy(io.Discard, &pace); err != nil || got != size {
			return fmt.Errorf("download %d: received %d of %d bytes: %w", i/2, got, size, err)
		}
		return nil
	})
	t.Parallel() // called late, so that the mostly idle clients run during the sequential tests
	if err := wait(); err != nil {
		t.Fatal(err)
	}
}

// A node that hangs accepts connections and requests, and does nothing more.
func TestBalancerDetectsHangingNode(t *testing.T) {
	half := bytes.Repeat([]byte("half"), 100_000) // more than the balancer buffers
	healthy := newFakeNode(t, respondOK)
	hanging := newFakeNode(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Length", fmt.Sprint(2*len(half)))
		_, _ = w.Write(half)
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
	})
	address := rig.StartBalancer(t, []string{healthy.address, hanging.address}).Address()
	began := time.Now()
	var resp *http.Response
	for hanging.requests() == 0 { // the balancer uses the nodes in turn
		var err error
		if resp, err = http.Get("http://" + address + "/key"); err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
	}
	hanging.hung.Store(true)
	wait := startConcurrently(1, func(int) error {
		if n, err := io.Copy(io.Discard, resp.Body); err == nil || n > int64(len(half)) || time.Since(began) > 90*time.Second {
			return fmt.Errorf("a download that stalled halfway ended after %d bytes and %v with %w; want an error within 90 s", n, time.Since(began), err)
		}
		return nil
	})
	poll.Until(t, probeTimeout, func() error {
		before := hanging.requests()
		for range 4 {
			probe, err := http.Get("http://" + address + "/key")
			if err != nil {
				return err
			}
			probe.Body.Close()
		}
		if hanging.requests() != before {
			return errors.New("the hanging node still gets requests")
		}
		return nil
	})
	t.Parallel() // called late, so that the long wait overlaps the sequential tests
	if err := wait(); err != nil {
		t.Error(err)
	}
}

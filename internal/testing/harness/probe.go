package harness

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"

	"golang.org/x/sync/errgroup"
)

const (
	probeConns = 32 // partitions that are probed at once
	// maxKeysTried bounds the search for probe keys, per partition. Random keys miss a partition with a chance of e^-40.
	maxKeysTried = 40
)

// An outcome says how the probe of one partition ended.
type outcome int

const (
	succeeded outcome = iota
	noQuorum
	otherFailure // for example, the node is stopping or is overloaded
)

// A probe is the result of reading and writing one key.
type probe struct {
	outcome outcome
	detail  string // the request that failed, and its answer
}

// probes holds one probe for each partition.
type probes []probe

// count returns the number of probes with an outcome, and the detail of one of them.
func (p probes) count(o outcome) (n int, example string) {
	for _, probe := range p {
		if probe.outcome == o {
			n, example = n+1, probe.detail
		}
	}
	return n, example
}

// confirmedBy returns the outcomes that a later round has repeated. The others prove nothing.
func (p probes) confirmedBy(later probes) probes {
	both := make(probes, len(p))
	for part := range p {
		if both[part] = later[part]; p[part].outcome != later[part].outcome {
			both[part].outcome = otherFailure
		}
	}
	return both
}

// findKeys asks the node for the partitions of keys, until it has a key for each partition.
func (c *VerdictChecker) findKeys(ctx context.Context, partitions int) error {
	if c.keys != nil {
		return nil
	}
	if partitions == 0 {
		return errors.New("the node does not know its partitions yet")
	}
	keys, missing := make([]string, partitions), partitions
	for i := range maxKeysTried * partitions {
		key := fmt.Sprintf("probe/%s/%d", c.client.Host, i) // the checkers of other nodes use other keys
		placement, err := c.asker().Locate(ctx, key, false)
		if err != nil {
			return err
		}
		if keys[placement.Partition] != "" {
			continue
		}
		keys[placement.Partition] = key
		if missing--; missing == 0 {
			c.keys = keys
			return nil
		}
	}
	return fmt.Errorf("found no key for %d of %d partitions", missing, partitions)
}

func (c *VerdictChecker) probeAll(ctx context.Context) probes {
	results := make(probes, len(c.keys))
	var group errgroup.Group
	group.SetLimit(probeConns)
	for part, key := range c.keys {
		group.Go(func() error { results[part] = c.probe(ctx, key); return nil })
	}
	_ = group.Wait() // always nil
	return results
}

// probe reads, writes and deletes a key, and stops at the first failure. The delete makes the next write create the key
// again: a full disk refuses that, but allows overwriting a small value. It also reads what it wrote: a write can pass
// through another node that has a quorum, while this one has none for the read.
func (c *VerdictChecker) probe(ctx context.Context, key string) probe {
	for _, method := range []string{http.MethodGet, http.MethodPut, http.MethodGet, http.MethodDelete} {
		var value []byte
		if method == http.MethodPut {
			value = []byte("probe")
		}
		resp, err := c.client.Do(ctx, method, key, bytes.NewReader(value))
		if err != nil {
			return probe{otherFailure, err.Error()}
		}
		if o := outcomeOf(resp); o != succeeded {
			return probe{o, fmt.Sprintf("%s %s: %s", method, key, resp)}
		}
	}
	return probe{}
}

// outcomeOf classifies an answer. A missing quorum shows as 507 if full disks cause it. It shows as 504 if the replicas
// fail in the middle of a write. A read that lacks one to settle its key says that the copies differ.
func outcomeOf(resp Response) outcome {
	switch {
	case resp.Status < http.StatusMultipleChoices, resp.Status == http.StatusNotFound:
		return succeeded
	case resp.Status == http.StatusServiceUnavailable && bytes.Contains(resp.Body, []byte("no quorum")),
		resp.Status == http.StatusServiceUnavailable && bytes.Contains(resp.Body, []byte("copies differ")),
		resp.Status == http.StatusInsufficientStorage, resp.Status == http.StatusGatewayTimeout:
		return noQuorum
	}
	return otherFailure
}

package node

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// The topics on which nodes ask each other. Their answers are compressed JSON. The overview has no topic, and plain JSON.
const (
	topicUsage     = "usage"
	topicTokenUses = "token uses"
	topicBugReport = "bug report"
	topicRequests  = "requests"
	topicTimeline  = "timeline of " // a period follows
	topicHistory   = "keep history"

	answerMax = 16 << 20 // bytes, once they are unpacked
)

// describe answers another node's question.
func (n *Node) describe(topic string) ([]byte, error) {
	var answer any
	switch topic {
	case "":
		return json.Marshal(n.selfReport(n.status()))
	case topicUsage:
		answer = n.observer.UsageSample()
	case topicTokenUses:
		answer = n.knownUses()
	case topicRequests:
		answer = n.observer.RecentRequests()
	case topicBugReport:
		answer = n.ownBugReport()
	default:
		if news, ok := strings.CutPrefix(topic, topicHistory); ok {
			answer = n.answerHistory(news)
		} else if period, err := time.ParseDuration(strings.TrimPrefix(topic, topicTimeline)); err == nil {
			answer = n.timeline.Part(period)
		} else {
			return nil, errors.ErrUnsupported
		}
	}
	var packed bytes.Buffer
	w, _ := gzip.NewWriterLevel(&packed, gzip.BestSpeed) // the level is valid
	err := errors.Join(json.NewEncoder(w).Encode(answer), w.Close())
	return packed.Bytes(), err
}

// gather asks all other members at once. One that is down, slow or of an earlier release is missing. So is one whose
// large packets are lost, because its answer would hold up the messages of clients.
func gather[T any](ctx context.Context, n *Node, topic string, timeout time.Duration) (answers map[ring.NodeID]T, missing []string) {
	parts, view, missing := n.parts.Load(), n.view.Load(), []string{}
	if parts == nil {
		if len(n.config.InitialCluster) > 1 {
			missing = append(missing, "all other nodes")
		}
		return map[ring.NodeID]T{}, missing
	}
	answers = askAll(ctx, view, timeout, func(ctx context.Context, id ring.NodeID) (answer T, err error) {
		other := parts.peers.To(id)
		if other == nil || other.Link().Lossy {
			return answer, errors.New("the node cannot be asked")
		}
		b, err := other.Describe(ctx, topic)
		var text io.Reader = bytes.NewReader(b)
		if err == nil && topic != "" {
			text, err = gzip.NewReader(text) // fails for an earlier release, which answers with its overview
		}
		if err == nil {
			err = json.NewDecoder(io.LimitReader(text, answerMax)).Decode(&answer)
		}
		return answer, err
	})
	for _, m := range view.Members {
		if _, answered := answers[m.Node]; !answered && m.Node != n.identity.Node {
			missing = append(missing, m.Name)
		}
	}
	slices.Sort(missing)
	return answers, missing
}

// askAll asks all members at once, and returns the answers that come in time.
func askAll[T any](ctx context.Context, view *cluster.View, timeout time.Duration, ask func(context.Context, ring.NodeID) (T, error)) map[ring.NodeID]T {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var wg sync.WaitGroup
	var mu sync.Mutex // guards answers
	answers := map[ring.NodeID]T{}
	for _, m := range view.Members {
		wg.Go(func() {
			if answer, err := ask(ctx, m.Node); err == nil {
				mu.Lock()
				defer mu.Unlock()
				answers[m.Node] = answer
			}
		})
	}
	wg.Wait()
	return answers
}

const sharedMaxAge = time.Second

// A shared lets all viewers share one result, so that their number does not matter to the other nodes. No single viewer
// may cancel the work on it.
type shared[T any] struct {
	mu     sync.Mutex // guards the fields below; held while a result is made, so other viewers wait for that one
	latest T
	madeAt time.Time
}

func (s *shared[T]) get(build func() T) T {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.madeAt) >= sharedMaxAge {
		s.latest = build()
		s.madeAt = time.Now()
	}
	return s.latest
}

package cluster

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"sync"
)

// Probe connects to each address, and returns an error that names those that do not answer, and why.
func Probe(ctx context.Context, addresses []string) error {
	closed := make([]string, len(addresses))
	var wg sync.WaitGroup
	for i, address := range addresses {
		wg.Go(func() {
			if conn, err := (&net.Dialer{Timeout: etcdTimeout}).DialContext(ctx, "tcp", address); err != nil {
				closed[i] = address + " (" + ExplainUnreachable(err) + ")"
			} else {
				conn.Close()
			}
		})
	}
	wg.Wait()
	if closed = slices.DeleteFunc(closed, func(text string) bool { return text == "" }); len(closed) > 0 {
		return errors.New(strings.Join(closed, ", "))
	}
	return nil
}

package cluster

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"

	"github.com/estorajed/estorajed/internal/base/socket"
)

// Probe connects to each address, and returns an error that names those that do not answer, and why.
func Probe(ctx context.Context, addresses []string) error {
	closed := make([]string, len(addresses))
	var wg sync.WaitGroup
	for i, address := range addresses {
		wg.Go(func() {
			if err := socket.Knock(ctx, address, etcdTimeout); err != nil {
				closed[i] = address + " (" + ExplainUnreachable(err) + ")"
			}
		})
	}
	wg.Wait()
	if closed = slices.DeleteFunc(closed, func(text string) bool { return text == "" }); len(closed) > 0 {
		return errors.New(strings.Join(closed, ", "))
	}
	return nil
}

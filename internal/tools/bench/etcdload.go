package main

import (
	"context"
	"fmt"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

// runEtcd runs the load with etcd's own client. By default, all goroutines that call the same etcd member share one
// client, as they would within one program. If l.SeparateConns is set, each goroutine has its own client, as separate
// programs would.
func (l load) runEtcd() (result, error) {
	ctx := context.Background()
	if l.Duration > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, l.Duration+responseTimeout)
		defer cancel()
	}
	clients := make([]*clientv3.Client, max(l.Hosts, 1))
	if l.SeparateConns {
		clients = make([]*clientv3.Client, l.Conns)
	}
	for i := range clients {
		client, err := clientv3.New(clientv3.Config{Endpoints: []string{nodeURL(l.hostOf(i), l.Port)}, Logger: zap.NewNop()})
		if err != nil {
			return result{}, err
		}
		defer client.Close()
		if _, err := client.Get(ctx, keyName(0)); err != nil { // connect before the measurement starts
			return result{}, err
		}
		clients[i] = client
	}
	value := strings.Repeat("v", l.ValueSize)
	return l.runCallers(ctx, func(i int) func(context.Context, string) error {
		client, n := clients[i%len(clients)], i
		return func(ctx context.Context, key string) error {
			n++
			return l.sendEtcdRequest(ctx, client, l.methodOf(n), key, value)
		}
	})
}

// sendEtcdRequest puts or gets one key.
func (l load) sendEtcdRequest(ctx context.Context, client *clientv3.Client, method, key, value string) error {
	if method == "POST" {
		_, err := client.Put(ctx, key, value)
		return err
	}
	var options []clientv3.OpOption
	if l.Eventual {
		options = append(options, clientv3.WithSerializable())
	}
	r, err := client.Get(ctx, key, options...)
	if err != nil {
		return err
	}
	if len(r.Kvs) != 1 || len(r.Kvs[0].Value) != l.ValueSize {
		return fmt.Errorf("key %s is missing, or its value is not %d bytes long", key, l.ValueSize)
	}
	return nil
}

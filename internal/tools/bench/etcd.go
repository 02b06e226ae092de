package main

import (
	"context"
	"flag"
	"net/url"

	"go.etcd.io/etcd/server/v3/embed"

	"github.com/estorajed/estorajed/internal/testing/harness"
)

// serveEtcd implements 'bench etcd'. It runs one member of the etcd cluster that serves as a baseline. It uses the etcd
// version that the daemon embeds, with etcd's default tuning.
func serveEtcd(args []string) error {
	cfg := embed.NewConfig()
	flags := flag.NewFlagSet("etcd", flag.ContinueOnError)
	flags.StringVar(&cfg.Name, "name", "", "")
	flags.StringVar(&cfg.Dir, "dir", "", "")
	flags.StringVar(&cfg.InitialCluster, "initial-cluster", "", "")
	client := flags.String("client", "", "")
	peer := flags.String("peer", "", "")
	if err := flags.Parse(args); err != nil {
		return err
	}
	clientURL, err := url.Parse(*client)
	if err != nil {
		return err
	}
	peerURL, err := url.Parse(*peer)
	if err != nil {
		return err
	}
	cfg.ListenClientUrls, cfg.ListenPeerUrls = []url.URL{*clientURL}, []url.URL{*peerURL}
	cfg.AdvertiseClientUrls, cfg.AdvertisePeerUrls = cfg.ListenClientUrls, cfg.ListenPeerUrls
	e, err := embed.StartEtcd(cfg)
	if err != nil {
		return err
	}
	defer e.Close()
	return <-e.Err()
}

// startEtcd starts three etcd members as the servers of s, and writes the initial keys.
func (b *bench) startEtcd(ctx context.Context, s *side) error {
	ports, err := harness.FreePorts()
	if err != nil {
		return err
	}
	s.targetSettings = load{Port: ports.EtcdClient, Hosts: numNodes, Etcd: true}
	return b.launch(ctx, s, "/health", sharedKeys, func(i int, name, dir string) []string {
		return []string{
			b.selfPath, "etcd", "-name", name, "-dir", dir, "-initial-cluster", initialCluster(ports.EtcdPeer),
			"-client", nodeURL(i, ports.EtcdClient), "-peer", nodeURL(i, ports.EtcdPeer),
		}
	})
}

package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"syscall"

	"github.com/estorajed/estorajed/internal/base/exclusive"
	"github.com/estorajed/estorajed/internal/testing/harness"
)

// checkPorts checks that the addresses of the nodes and the balancer are free. The error names each one that is in use.
func checkPorts(ctx context.Context, cluster *harness.Cluster, balancerPort int) error {
	var errs []error
	for _, d := range cluster.Nodes {
		for _, port := range []int{d.Ports.API, d.Ports.Peer, d.Ports.EtcdClient, d.Ports.EtcdPeer} {
			errs = append(errs, checkFree(ctx, d.Host, port))
		}
	}
	return errors.Join(append(errs, checkFree(ctx, harness.Host, balancerPort))...)
}

// checkFree returns an error if something else listens at the address.
func checkFree(ctx context.Context, host string, port int) error {
	address := net.JoinHostPort(host, strconv.Itoa(port))
	l, err := (&net.ListenConfig{}).Listen(ctx, "tcp", address)
	if errors.Is(err, syscall.EADDRINUSE) {
		heldBy := ""
		if holder := exclusive.PortHolder(host, port); holder != "" {
			heldBy = " by " + holder
		}
		return fmt.Errorf("%s is in use%s: stop the process that listens there, or choose other ports (make cluster ARGS=-help shows how)", address, heldBy)
	}
	if err != nil {
		return err
	}
	return l.Close()
}

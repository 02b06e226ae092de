//go:build !portable

package socket

import (
	"crypto/tls"
	"testing"
)

func TestInfoReachesTheSocketBelowTLS(t *testing.T) {
	client, _ := connect(t)
	if info := Info(tls.Client(client, &tls.Config{})); info == nil || info.Closing || info.Unsent {
		t.Errorf("Info returned %+v, want an open connection without unsent data", info)
	}
}

package harness

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
)

// A Program is a server that tests run beside the daemon, such as Prometheus.
type Program struct {
	Process
	Args    []string // its command line
	Healthy string   // URL that answers 200 as soon as the program is ready
}

// Start launches the program and waits until it is ready. If that fails, the error includes the tail of the log.
func (p *Program) Start(ctx context.Context) error {
	if err := p.launch(p.Args); err != nil {
		return err
	}
	ctx, cancel := p.cancelOnExit(ctx)
	defer cancel()
	if err := Await(ctx, func() error { return checkHealth(ctx, p.Healthy) }); err != nil {
		return fmt.Errorf("%s is not serving: %w (%w)\n%s", p.Args[0], context.Cause(ctx), err, p.LogTail())
	}
	return nil
}

// probeClient is the client for health checks. It does not check certificates, as it only asks whether a server is up.
var probeClient = http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}

// checkHealth returns nil if a GET request for url is answered with 200.
func checkHealth(ctx context.Context, url string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	resp, err := probeClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(io.LimitReader(resp.Body, 1<<10))
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s returned status %d: %s", url, resp.StatusCode, body)
	}
	return nil
}

package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/estorajed/estorajed/internal/config"
)

// healthTimeout is shorter than the timeout of a container's health check. That leaves time to print why the check
// failed.
const healthTimeout = 2 * time.Second

// health checks whether the node that c describes is ready. It prints the answer in one line and returns the exit code.
func health(ctx context.Context, c config.Config, stdout, stderr io.Writer) int {
	message, err := fetchReadiness(ctx, c)
	if err != nil {
		fmt.Fprintf(stderr, "estorajed: %v\n", err)
		return exitFailure
	}
	fmt.Fprintln(stdout, message)
	return exitSuccess
}

// fetchReadiness returns the answer of /_ready: "ready", followed by any problems that the node reports.
func fetchReadiness(ctx context.Context, c config.Config) (string, error) {
	address, err := targetAddress(c)
	if err != nil {
		return "", err
	}
	client, err := newClient(c)
	if err != nil {
		return "", err
	}
	status, body, err := client.request(ctx, http.MethodGet, address, "/_ready", healthTimeout)
	if err != nil {
		return "", err
	}
	var resp struct{ Status, Trouble, Error string }
	err = json.Unmarshal(body, &resp)
	switch {
	case err != nil || resp.Status == "" && resp.Error == "":
		return "", fmt.Errorf("the server on %s is not estorajed (%d %s)", address, status, http.StatusText(status))
	case status != http.StatusOK:
		return "", errors.New(printable(cmp.Or(resp.Error, resp.Status)))
	case resp.Trouble != "":
		return printable(resp.Status + "; " + resp.Trouble), nil
	}
	return printable(resp.Status), nil
}

package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/model/apitypes"
)

// scrapeMetric scrapes a server and returns the sum of all series that have the given name and label. The label is
// written as in the Prometheus text format, such as result="ok". An empty label matches all series.
func scrapeMetric(url, name, label string) (float64, error) {
	text, err := scrape(url)
	if err != nil {
		return 0, err
	}
	v, found, err := sumSeries(text, name, label)
	if err == nil && !found {
		err = fmt.Errorf("%s has no metric %s{%s}", url, name, label)
	}
	return v, err
}

// clientFor returns a client for one of the servers' URLs. Its timeout keeps a stuck server from hanging the bench.
func clientFor(rawURL string) client.Client {
	u, err := url.Parse(rawURL)
	if err != nil {
		panic(err) // the bench has made the URL itself
	}
	c := client.New(client.Config{URL: *u})
	c.Timeout = responseTimeout
	return c
}

// fetch returns the body of a successful GET.
func fetch(ctx context.Context, rawURL string, header http.Header) ([]byte, error) {
	c := clientFor(rawURL)
	defer c.CloseIdleConnections()
	resp, err := c.Call(ctx, client.Request{Header: header})
	if err != nil {
		return nil, fmt.Errorf("GET %s: %w", rawURL, err)
	}
	defer resp.Body.Close()
	return io.ReadAll(resp.Body)
}

// scrape reads all metrics of a server, in the text format.
func scrape(rawURL string) (string, error) {
	text, err := fetch(context.Background(), rawURL, nil)
	return string(text), err
}

// status returns the cluster as the i-th node of a side sees it.
func (s *side) status(i int) (apitypes.Status, error) {
	c := clientFor(nodeURL(i, s.targetSettings.Port))
	defer c.CloseIdleConnections()
	return c.Status(context.Background())
}

// sumSeries adds up all series of one metric that have the given label; found is false if there are none.
func sumSeries(text, name, label string) (sum float64, found bool, err error) {
	for line := range strings.Lines(text) {
		rest, ok := strings.CutPrefix(strings.TrimSpace(line), name)
		if !ok || rest == "" || rest[0] != ' ' && rest[0] != '{' || !strings.Contains(rest, label) {
			continue
		}
		v, err := strconv.ParseFloat(rest[strings.LastIndexByte(rest, ' ')+1:], 64)
		if err != nil {
			return 0, false, fmt.Errorf("metric %s: %w", name, err)
		}
		sum += v
		found = true
	}
	return sum, found, nil
}

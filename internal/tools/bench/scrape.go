package main

import (
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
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

// probeClient returns the client for status and metrics. Its timeout keeps a stuck server from hanging the bench.
func probeClient() *http.Client { return &http.Client{Timeout: responseTimeout} }

// scrape reads all metrics of a server, in the text format.
func scrape(url string) (string, error) {
	resp, err := probeClient().Get(url)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("GET %s returned %s", url, resp.Status)
	}
	return string(text), err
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

//go:build system

package compose

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/poll"
)

func TestStackLifecycle(t *testing.T) {
	s := newStack(t)
	if out := s.runScript("start", "load"); !strings.Contains(out, s.storeURL+"/_ui/") {
		t.Errorf("make start does not print the address %s:\n%s", s.storeURL, out)
	}
	s.runScript("acceptance")
	s.runScript("samples", "20")
	if status := s.runScript("status"); !strings.Contains(status, "node3") {
		t.Errorf("make cluster-status does not list node3:\n%s", status)
	}
	s.run("curl", "-sf", "-d", "hello", s.storeURL+"/greeting")
	s.run("curl", "-sf", s.storeURL+"/_ui/")

	s.checkMetrics()
	s.checkTraces()
	s.checkUsers()
	s.checkNodeFailure()
	s.checkBalancerFailure()

	s.checkFourthNode()

	s.runScript("stop")
	s.runScript("start")
	if value, err := s.read("greeting"); err != nil || value != "hello" {
		t.Errorf("after stop and start the greeting is %q, %v; want hello", value, err)
	}
	s.runScript("stop")
	s.runScript("start", "alone")
	s.runScript("acceptance")
	if value, err := s.read("greeting"); err == nil {
		t.Errorf("the single node returned the cluster's value %q; want it to have separate data", value)
	}
	s.runScript("clear")
	if volumes := s.run("sh", "-c", "docker volume ls -q -f name=$COMPOSE_PROJECT_NAME"); volumes != "" {
		t.Errorf("volumes remain after make clear: %s", volumes)
	}
}

// checkFourthNode lets a node join, and waits until it holds partitions.
func (s *stack) checkFourthNode() {
	s.t.Helper()
	s.runScript("start", "fourth")
	poll.Until(s.t, timeout, func() error {
		partitions, err := s.query(`sum by (instance) (estorajed_ring_partitions) > 0`)
		if err == nil && partitions["node4"] == "" {
			err = fmt.Errorf("partitions are on %v, want some on node4", partitions)
		}
		return err
	})
}

// checkMetrics checks that Prometheus scrapes all targets, has loaded its rules, and sees the requests of the load
// generator.
func (s *stack) checkMetrics() {
	s.t.Helper()
	poll.Until(s.t, timeout, func() error {
		up, err := s.query("up")
		if err != nil {
			return err
		}
		if want := map[string]string{"node1": "1", "node2": "1", "node3": "1", "caddy": "1"}; !maps.Equal(up, want) {
			return fmt.Errorf("targets that are up: %v, want %v", up, want)
		}
		return nil
	})
	poll.Until(s.t, timeout, func() error {
		rates, err := s.query(`sum by (instance) (rate(estorajed_http_requests_total{route="/{key}"}[30s])) > 1`)
		if err == nil && len(rates) != 3 {
			err = fmt.Errorf("nodes with more than one request per second: %v, want all three", rates)
		}
		return err
	})
	poll.Until(s.t, timeout, func() error {
		rates, err := s.query(`sum by (instance) (rate(caddy_http_requests_total[30s])) > 1`)
		if err == nil && len(rates) != 1 {
			err = fmt.Errorf("Caddy's requests per second: %v, want one instance with a rate above 1", rates)
		}
		return err
	})
	var rules struct {
		Data struct {
			Groups []struct {
				Rules []struct{ Name, LastError string }
			}
		}
	}
	if err := getJSON(s.prometheusURL+"/api/v1/rules", &rules); err != nil {
		s.t.Fatal(err)
	}
	if len(rules.Data.Groups) == 0 {
		s.t.Error("Prometheus has no rules")
	}
	for _, group := range rules.Data.Groups {
		for _, rule := range group.Rules {
			if rule.LastError != "" {
				s.t.Errorf("rule %s: %s", rule.Name, rule.LastError)
			}
		}
	}
}

// checkTraces checks that Jaeger has the trace of an exemplar, with spans of Caddy and of several nodes.
func (s *stack) checkTraces() {
	s.t.Helper()
	exemplars := s.prometheusURL + "/api/v1/query_exemplars?" + url.Values{
		"query": {`estorajed_http_request_duration_seconds_bucket{method="PUT"}`},
		"start": {fmt.Sprint(time.Now().Add(-time.Hour).Unix())}, "end": {fmt.Sprint(time.Now().Add(time.Hour).Unix())},
	}.Encode()
	poll.Until(s.t, timeout, func() error {
		var resp struct {
			Data []struct {
				Exemplars []struct{ Labels map[string]string }
			}
		}
		if err := getJSON(exemplars, &resp); err != nil {
			return err
		}
		err := errors.New("Prometheus has no exemplar")
		for _, series := range resp.Data {
			for _, exemplar := range series.Exemplars {
				if err = s.checkTrace(exemplar.Labels["trace_id"]); err == nil {
					return nil
				}
			}
		}
		return err
	})
}

// checkTrace returns an error unless a trace has spans of Caddy and of at least two nodes.
func (s *stack) checkTrace(id string) error {
	var resp struct {
		Data []struct {
			Processes map[string]struct {
				ServiceName string
				Tags        []struct {
					Key   string
					Value any
				}
			}
		}
	}
	if err := getJSON(s.jaegerURL+"/api/traces/"+id, &resp); err != nil {
		return err
	}
	var processes []string
	for _, trace := range resp.Data {
		for _, process := range trace.Processes {
			name := process.ServiceName
			for _, tag := range process.Tags {
				if tag.Key == "service.instance.id" && name == "estorajed" {
					name = fmt.Sprint(tag.Value)
				}
			}
			processes = append(processes, name)
		}
	}
	slices.Sort(processes)
	if processes = slices.Compact(processes); len(processes) < 3 || processes[0] != "caddy" {
		return fmt.Errorf("trace %s has spans of %v, want Caddy and at least two nodes", id, processes)
	}
	return nil
}

// checkUsers checks that no process runs as root.
func (s *stack) checkUsers() {
	s.t.Helper()
	for id := range strings.FieldsSeq(s.run("docker-compose", "ps", "-q")) {
		for line := range strings.Lines(s.run("docker", "top", id, "-eo", "pid,uid,comm")) {
			if strings.Fields(line)[1] == "0" {
				s.t.Errorf("a process runs as root: %s", line)
			}
		}
	}
}

// checkNodeFailure checks that no read fails while a node is killed and comes back.
func (s *stack) checkNodeFailure() {
	s.t.Helper()
	done := make(chan struct{})
	var wg sync.WaitGroup
	reads := 0
	wg.Go(func() {
		for {
			select {
			case <-done:
				return
			default:
			}
			if value, err := s.read("greeting"); err != nil || value != "hello" {
				s.t.Errorf("read while a node is down = %q, %v; want hello", value, err)
			}
			reads++
		}
	})
	stopReading := sync.OnceFunc(func() {
		close(done)
		wg.Wait()
	})
	defer stopReading() // also after a failure, which stops the stack
	s.run("docker-compose", "kill", "node2")
	poll.Until(s.t, timeout, func() error {
		down, err := s.query(`label_replace(min by (peer) (estorajed_peer_up), "instance", "$1", "peer", "(.*)")`)
		if err == nil && down["node2"] != "0" {
			err = fmt.Errorf("the other nodes do not report node2 as down: %v", down)
		}
		return err
	})
	s.run("docker-compose", "start", "node2")
	poll.Until(s.t, timeout, func() error {
		up, err := s.query(`estorajed_ready`)
		if err == nil && up["node2"] != "1" {
			err = fmt.Errorf("node2 is not back: %v", up)
		}
		return err
	})
	stopReading()
	s.t.Logf("%d reads while node2 was killed and came back", reads)
	if resp, err := http.Get(s.storeURL + "/_health"); err != nil {
		s.t.Error(err)
	} else {
		resp.Body.Close()
	}
}

// checkBalancerFailure kills Caddy. Its name then vanishes from the DNS, and Prometheus drops the target. The alert
// EstorajedBalancerDown must become pending nevertheless.
func (s *stack) checkBalancerFailure() {
	s.t.Helper()
	s.run("docker-compose", "kill", "caddy")
	poll.Until(s.t, timeout, func() error {
		pending, err := s.query(`ALERTS{alertname="EstorajedBalancerDown",alertstate="pending"} unless on () up{job="caddy"}`)
		if err == nil && len(pending) == 0 {
			err = errors.New("Caddy is down, but EstorajedBalancerDown is not pending, or the target is still there")
		}
		return err
	})
	s.run("docker-compose", "start", "caddy")
	poll.Until(s.t, timeout, func() error {
		value, err := s.read("greeting")
		if err == nil && value != "hello" {
			err = fmt.Errorf("after the restart of Caddy the greeting is %q, want hello", value)
		}
		return err
	})
}

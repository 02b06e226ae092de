//go:build system

package compose

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/poll"
)

const namespace = "shop"

// An orchestrator stands in for Kubernetes. Its pods are containers, which know each other only by their full names.
type orchestrator struct {
	*stack
	manifest
	network, secretDir string
}

// Only the probes set the pace.
func TestStatefulSet(t *testing.T) {
	o := newOrchestrator(t)
	pods := o.set.Spec.Replicas
	o.start(0)
	o.await(0, o.container().Startup, http.StatusOK) // a pod that waits for the others must not be killed
	o.await(0, o.container().Liveness, http.StatusOK)
	o.await(0, o.container().Readiness, http.StatusServiceUnavailable)
	for i := 1; i < pods; i++ {
		o.start(i)
	}
	for i := range pods {
		o.awaitReady(i)
	}
	o.exec(0, "plan", "stop", o.podName(0), "-wait")

	values := map[string]string{}
	for _, volume := range []string{"kept", "lost"} {
		for i := pods - 1; i >= 0; i-- {
			o.run("docker", "stop", "-t", o.set.Spec.Template.Spec.GraceSeconds, o.id(i))
			o.run("docker", "rm", o.id(i))
			if volume == "lost" {
				o.run("docker", "volume", "rm", o.id(i))
			}
			key := fmt.Sprint(volume, i)
			values[key] = strings.Repeat(key+"\n", 200_000) // so long that the command needs /tmp
			o.run("sh", "-c", "yes $1 | head -n 200000 | docker exec -i $0 estorajed put $1", o.id((i+1)%pods), key)
			o.start(i)
			o.awaitReady(i)
		}
	}

	o.start(pods)
	o.awaitReady(pods)
	poll.Until(t, timeout, func() error {
		if status := o.exec(0, "status"); !strings.Contains(status, "4 of 4 nodes serve") {
			return fmt.Errorf("the further pod does not serve:\n%s", status)
		}
		return nil
	})
	for key, want := range values {
		if got := o.exec(pods, "get", key); got != want {
			t.Errorf("%s is %.100q", key, got)
		}
	}
	o.exec(0, "health", "-url", "https://"+o.clientName()+":8000", "-cacert", "/data/certs/ca.crt")
}

func newOrchestrator(t *testing.T) orchestrator {
	t.Helper()
	o := orchestrator{stack: newNodeImage(t), manifest: readManifest(t), network: project() + "-pods"}
	o.secretDir = o.newSecret()
	o.run("docker", "network", "create", "--internal", o.network)
	t.Cleanup(func() {
		for i := range o.set.Spec.Replicas + 1 {
			if t.Failed() {
				t.Log(o.tryRun("docker", "logs", "--tail=20", o.id(i)))
			}
			o.run("sh", "-c", "docker rm -f $0; docker volume rm -f $0", o.id(i))
		}
		o.run("docker", "network", "rm", o.network)
	})
	return o
}

// id returns Docker's name for a pod and its volume.
func (o orchestrator) id(i int) string      { return fmt.Sprint(o.network, i) }
func (o orchestrator) podName(i int) string { return fmt.Sprint(o.set.Metadata.Name, "-", i) }
func (o orchestrator) clientName() string   { return o.clients.Metadata.Name + "." + namespace + ".svc" }

func (o orchestrator) start(i int) {
	o.t.Helper()
	o.prepareVolume(i)
	fullName := fmt.Sprintf("%s.%s.%s.svc.cluster.local", o.podName(i), o.set.Spec.Service, namespace)
	args := []string{
		"run", "-d", "--name", o.id(i), "--read-only", "--cap-drop=ALL", "--no-healthcheck", "--restart=always",
		"--network", o.network, "--network-alias", fullName, "--network-alias", o.clientName(),
	}
	sources := map[string]string{"data": "type=volume,volume-nocopy,src=" + o.id(i), "tmp": "type=tmpfs", "secret": "type=bind,readonly,src=" + o.secretDir}
	for _, mount := range o.container().Mounts {
		args = append(args, "--mount", sources[mount.Name]+",dst="+mount.Path)
	}
	fields := map[string]string{"metadata.name": o.podName(i), "metadata.namespace": namespace}
	var earlier []string // a variable may refer to those above it
	expand := func(text string) string { return strings.NewReplacer(earlier...).Replace(text) }
	for _, variable := range o.container().Env {
		value := cmp.Or(expand(variable.Value), fields[variable.From["fieldRef"]["fieldPath"]])
		earlier = append(earlier, "$("+variable.Name+")", value)
		args = append(args, "--env", variable.Name+"="+value)
	}
	args = append(args, privateImage("node"))
	for _, arg := range o.container().Args {
		args = append(args, expand(arg))
	}
	o.run("docker", args...)
}

// prepareVolume does what fsGroup asks for. Unlike in Docker, the volume still belongs to root.
func (o orchestrator) prepareVolume(i int) {
	o.t.Helper()
	o.run("docker", "run", "--rm", "--network=none", "--user=0", "--mount", "type=volume,volume-nocopy,dst=/data,src="+o.id(i),
		"-v", busybox+":/bin/sh:ro", "--entrypoint=/bin/sh", privateImage("node"),
		"-ec", "chgrp -R $0 /data; chmod -R g+rwX /data; chmod g+s /data", o.set.Spec.Template.Spec.Security.Group)
}

func (o orchestrator) exec(i int, args ...string) string {
	o.t.Helper()
	return o.run("docker", append([]string{"exec", o.id(i), "estorajed"}, args...)...)
}

func (o orchestrator) awaitReady(i int) {
	o.t.Helper()
	o.await(i, o.container().Readiness, http.StatusOK)
}

// await probes as the kubelet does: at the pod's address, without a token, and with any certificate.
func (o orchestrator) await(i int, p probe, status int) {
	o.t.Helper()
	address := strings.TrimSpace(o.run("docker", "inspect", "--format={{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", o.id(i)))
	if address == "" {
		o.t.Fatalf("%s has exited", o.podName(i))
	}
	client := http.Client{
		Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true},
		Timeout:   time.Duration(p.TimeoutSeconds) * time.Second,
	}
	took := poll.Until(o.t, 2*timeout, func() error {
		resp, err := client.Get(p.Get.Scheme + "://" + net.JoinHostPort(address, p.Get.Port) + p.Get.Path)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if body, _ := io.ReadAll(resp.Body); resp.StatusCode != status {
			return fmt.Errorf("%s of %s: %s, want %d: %s", p.Get.Path, o.podName(i), resp.Status, status, body)
		}
		return nil
	})
	o.t.Logf("%s of %s gave %d after %v", p.Get.Path, o.podName(i), status, took)
}

//go:build system

package compose

import (
	"archive/tar"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path"
	"strings"
	"testing"
)

const busybox = "/bin/busybox" // Debian's busybox-static

// project returns the name of this run's containers, volumes and images.
func project() string { return fmt.Sprintf("estorajed-test-%d", os.Getpid()) }

// privateImage returns an image name that only this run uses.
func privateImage(service string) string { return project() + "/" + service }

// standInLabel marks the stand-ins. The Makefile uses it to remove those that an interrupted test left behind.
const standInLabel = "estorajed.stand-in"

// hasRealImage reports whether Docker has an image of that name which is not a stand-in.
func hasRealImage(t *testing.T, name string) bool {
	t.Helper()
	list := func(args ...string) string {
		out, err := exec.CommandContext(t.Context(), "docker", append([]string{"image", "ls", "-q", name}, args...)...).Output()
		if err != nil {
			t.Fatalf("list %s: %v", name, err)
		}
		return string(out)
	}
	return list() != "" && list("--filter", "label="+standInLabel) == ""
}

// A standIn replaces an official image. It has only what docker-compose.yml needs.
type standIn struct {
	service      string
	programs     map[string]string // maps a path in the image to its source file in the repository
	links        []string          // commands to create as symlinks to busybox
	folders      map[string]int    // maps a directory in the image to its owner's UID
	files        map[string]string
	instructions []string // lines of a Dockerfile
}

func standIns() []standIn {
	const pathEnv = "ENV PATH=/usr/bin:/bin"
	return []standIn{
		{
			service:      "caddy",
			programs:     map[string]string{"/usr/bin/caddy": "bin/caddy"},
			links:        []string{"wget"},
			folders:      map[string]int{"/config": 0, "/data": 0, "/tmp": 0},
			instructions: []string{pathEnv, "ENV XDG_CONFIG_HOME=/config", "ENV XDG_DATA_HOME=/data", `CMD ["caddy", "run", "--config", "/etc/caddy/Caddyfile", "--adapter", "caddyfile"]`},
		},
		{
			service:      "prometheus",
			programs:     map[string]string{"/bin/prometheus": "bin/prometheus", "/bin/promtool": "bin/promtool"},
			links:        []string{"wget"},
			folders:      map[string]int{"/prometheus": 65534, "/tmp": 0},
			instructions: []string{pathEnv, "USER 65534", "WORKDIR /prometheus", "VOLUME /prometheus", `ENTRYPOINT ["/bin/prometheus"]`},
		},
		{
			service:      "jaeger",
			programs:     map[string]string{"/cmd/jaeger/jaeger-linux": "bin/jaeger"},
			links:        []string{"wget"},
			folders:      map[string]int{"/tmp": 0},
			instructions: []string{pathEnv, "ENV JAEGER_LISTEN_HOST=0.0.0.0", "USER 10001", "VOLUME /tmp", `ENTRYPOINT ["/cmd/jaeger/jaeger-linux"]`},
		},
		{
			service:      "grafana",
			links:        []string{"httpd", "wget", "ls", "touch"},
			folders:      map[string]int{"/var/lib/grafana": 472, "/tmp": 0},
			files:        map[string]string{"/www/api/health": "{}"},
			instructions: []string{pathEnv, "USER 472", `ENTRYPOINT ["/bin/httpd", "-f", "-p", "3000", "-h", "/www"]`},
		},
	}
}

// build creates the image under the given name. The image is removed after the test.
func (s standIn) build(t *testing.T, name string) {
	t.Helper()
	args := []string{"import", "-c", "LABEL " + standInLabel + "=true"}
	for _, line := range s.instructions {
		args = append(args, "-c", line)
	}
	command := exec.CommandContext(t.Context(), "docker", append(args, "-", name)...)
	reader, writer := io.Pipe()
	command.Stdin = reader
	go func() { writer.CloseWithError(s.writeTar(writer)) }()
	if out, err := command.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", name, err, out)
	}
	removeAfterTest(t, name)
}

// removeAfterTest removes an image after the test.
func removeAfterTest(t *testing.T, name string) {
	t.Cleanup(func() {
		if out, err := exec.CommandContext(context.WithoutCancel(t.Context()), "docker", "image", "rm", "-f", name).CombinedOutput(); err != nil {
			t.Errorf("remove %s: %v\n%s", name, err, out)
		}
	})
}

func (s standIn) writeTar(w io.Writer) error {
	archive := tar.NewWriter(w)
	for folder, owner := range s.folders {
		mode := int64(0o755)
		if folder == "/tmp" {
			mode = 0o1777
		}
		if err := archive.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: folder, Mode: mode, Uid: owner, Gid: owner}); err != nil {
			return err
		}
	}
	for name, text := range s.files {
		if err := addFile(archive, name, int64(len(text)), strings.NewReader(text)); err != nil {
			return err
		}
	}
	for _, link := range s.links {
		if err := archive.WriteHeader(&tar.Header{Typeflag: tar.TypeSymlink, Name: "/bin/" + link, Linkname: busybox}); err != nil {
			return err
		}
	}
	if err := addProgram(archive, busybox, busybox); err != nil {
		return err
	}
	for name, file := range s.programs {
		if err := addProgram(archive, name, "../../../"+file); err != nil {
			return err
		}
	}
	return archive.Close()
}

func addProgram(archive *tar.Writer, name, file string) error {
	program, err := os.Open(file)
	if err != nil {
		return err
	}
	defer program.Close()
	info, err := program.Stat()
	if err != nil {
		return err
	}
	return addFile(archive, name, info.Size(), program)
}

// netBindService is the file capability that caddy has in the official image, encoded as in capability.h (version 2,
// effective and permitted). The kernel refuses to run such a binary in a container that lacks the capability. The
// stand-in has the same file capability, so the test fails if docker-compose.yml does not grant it.
const netBindService = "\x01\x00\x00\x02\x00\x04\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00"

func addFile(archive *tar.Writer, name string, size int64, content io.Reader) error {
	header := &tar.Header{Name: name, Mode: 0o755, Size: size}
	if path.Base(name) == "caddy" {
		header.PAXRecords = map[string]string{"SCHILY.xattr.security.capability": netBindService}
	}
	if err := archive.WriteHeader(header); err != nil {
		return err
	}
	if _, err := io.Copy(archive, content); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}

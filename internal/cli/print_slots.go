package cli

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/estorajed/estorajed/internal/base/atomicfile"
)

// A reload of Caddy breaks the connections that are being opened. So its list names small files, the slots, which it
// reads for each request. A free slot has an address that takes no connections, so it fails its probes.
const (
	slotFolder = ".nodes" // follows the name of the Caddyfile; the timer works on a copy whose name ends with .new
	freeHost   = "255.255.255.255"
	spareSlots = 2
)

var caddyNodes = regexp.MustCompile(`(?m)^([ \t]*to )(\{\$BALANCER_NODES:|\{file\.\S*\` + slotFolder + `/).*?(\r?)$`)

// A slot is the path of its two files, without their endings. Caddy wants host and port apart.
type slot string

func (s slot) address() string {
	host, _ := os.ReadFile(string(s) + ".host") // a missing slot is written anew
	port, _ := os.ReadFile(string(s) + ".port")
	return string(host) + ":" + string(port)
}

// set frees the slot first, so that no request goes to one node's host and another's port.
func (s slot) set(address string) error {
	colon := strings.LastIndexByte(address, ':')
	for _, file := range [][2]string{{".host", freeHost}, {".port", address[colon+1:]}, {".host", address[:max(colon, 0)]}} {
		if err := atomicfile.Write(string(s)+file[0], []byte(file[1]), 0o644); err != nil {
			return err
		}
	}
	return nil
}

// withSlots gives each node a slot, and returns the Caddyfile that names them. That changes only if they are too few.
func (p printing) withSlots(text, path string) (string, error) {
	folder, err := filepath.Abs(strings.TrimSuffix(path, ".new") + slotFolder)
	switch {
	case len(caddyNodes.FindAllString(text, 2)) != 1:
		return "", errEdited
	case err != nil || !plainPath.MatchString(folder):
		return "", errors.New("its whole path may have only letters, digits and _ . / @ + -")
	}
	if err := os.Mkdir(folder, 0o755); err == nil {
		_ = os.Chmod(folder, 0o755) // Caddy must read it, whatever root's umask is
	}
	count := strings.Count(caddyNodes.FindString(text), ".host}")
	if count < len(p.nodes) {
		count = len(p.nodes) + spareSlots
	}
	waiting := strings.Fields(p.addresses())
	var names []string
	var others []slot
	for i := range count { // a node keeps its slot, since Caddy knows its health by that
		s := slot(filepath.Join(folder, strconv.Itoa(i+1)))
		names = append(names, fmt.Sprintf("{file.%s.host}:{file.%[1]s.port}", s))
		if at := slices.Index(waiting, s.address()); at >= 0 {
			waiting = slices.Delete(waiting, at, at+1)
		} else {
			others = append(others, s)
		}
	}
	for i, s := range others {
		address := freeHost + ":1"
		if i < len(waiting) {
			address = waiting[i]
		}
		if s.address() == address {
			continue
		}
		if err := s.set(address); err != nil {
			return "", err
		}
	}
	text = strings.Replace(text, "{$BALANCER_LOG:INFO}", "{$BALANCER_LOG:WARN}", 1) // INFO has each failed probe
	return caddyNodes.ReplaceAllString(text, "${1}"+strings.Join(names, " ")+"$3"), nil
}

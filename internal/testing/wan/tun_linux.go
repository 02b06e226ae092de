package wan

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/estorajed/estorajed/internal/base/sleep"
)

const (
	queueTimeMax = 100 * time.Millisecond // a link drops what would wait longer for its turn
	packetsMax   = 1 << 14                // on one link at a time
)

// A Link is one direction of a connection between two hosts. The zero value passes packets on at once.
type Link struct {
	Delay time.Duration
	Rate  float64 // bits a second; 0 sets no limit
}

// OpenTUN creates a network device. Each read returns one IP packet that was sent to it. Closing removes the device.
func OpenTUN(name string) (*os.File, error) {
	request, err := unix.NewIfreq(name)
	if err != nil {
		return nil, err
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open /dev/net/tun: %w", err)
	}
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		return nil, errors.Join(fmt.Errorf("create %s: %w", name, err), unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), name), nil
}

// Carry delivers the IPv4 packets of one device until it is closed. route gets the last byte of a packet's destination,
// and returns the link and the device to which it leads, or nil.
func Carry(from io.Reader, route func(host byte) (Link, io.Writer)) {
	var wires [256]*wire
	for packet := make([]byte, 1<<16); ; {
		n, err := from.Read(packet)
		if err != nil {
			break
		}
		if n < 20 || packet[0]>>4 != 4 {
			continue
		}
		host := packet[19]
		switch link, to := route(host); {
		case to == nil:
		case link == Link{}:
			_, _ = to.Write(packet[:n]) // a network may lose packets
		default:
			if wires[host] == nil {
				wires[host] = &wire{packets: make(chan dated, packetsMax)}
				go wires[host].deliver(to)
			}
			wires[host].send(link, packet[:n])
		}
	}
	for _, w := range wires {
		if w != nil {
			close(w.packets)
		}
	}
}

// A wire holds the packets that are on their way over one link.
type wire struct {
	packets chan dated
	idleAt  time.Time // when the last packet has left the sender
}

type dated struct {
	arrival time.Time
	packet  []byte
}

func (w *wire) send(l Link, packet []byte) {
	queued := max(time.Until(w.idleAt), 0)
	if queued > queueTimeMax || len(w.packets) == packetsMax {
		return
	}
	if w.idleAt = time.Now().Add(queued); l.Rate > 0 {
		w.idleAt = w.idleAt.Add(time.Duration(float64(8*len(packet)) / l.Rate * float64(time.Second)))
	}
	w.packets <- dated{w.idleAt.Add(l.Delay), bytes.Clone(packet)}
}

func (w *wire) deliver(to io.Writer) {
	for p := range w.packets {
		_ = sleep.For(context.Background(), time.Until(p.arrival))
		_, _ = to.Write(p.packet)
	}
}

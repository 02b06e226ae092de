package socket

import (
	"net"

	"golang.org/x/sys/unix"
)

// Info returns the kernel's state of the connection, or nil if there is none.
func Info(c net.Conn) (info *unix.TCPInfo) {
	control(c, func(fd int) {
		if got, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			info = got
		}
	})
	return info
}

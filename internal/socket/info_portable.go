//go:build !linux || portable

package socket

import "net"

// Info returns nil, because TCP_INFO belongs to Linux. Callers then judge a connection's progress by its completed
// writes, and leave unsent data to the kernel when they close it.
func Info(net.Conn) *SendState { return nil }

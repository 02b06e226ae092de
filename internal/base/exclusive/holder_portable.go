//go:build !linux || portable

package exclusive

import "os"

// listenersCommand lists the processes that listen on TCP ports.
const listenersCommand = "lsof -nP -iTCP -sTCP:LISTEN"

// PortHolder returns "", which means that the process is unknown. Only Linux's /proc reveals it.
func PortHolder(string, int) string { return "" }

func lockHolder(*os.File) string { return "" }

// Package wan emulates links with delay and a limited rate. It carries packets between TUN devices, so the kernel needs
// no netem, and TCP behaves as on a real link.
package wan

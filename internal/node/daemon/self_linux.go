//go:build !portable

package daemon

// Executable refers to the running executable, even after an upgrade has replaced the file on disk.
func Executable() string { return "/proc/self/exe" }

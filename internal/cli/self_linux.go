//go:build !portable

package cli

// selfExecutable refers to the running executable, even after an upgrade has replaced the file on disk.
func selfExecutable() string { return "/proc/self/exe" }

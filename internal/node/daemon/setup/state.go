package setup

// A State says what a data directory is to init or join.
type State int

const (
	New        State = iota // nothing was set up here
	Unfinished              // a command has written files, but no node has run with them: they are written anew
	OwnNode                 // a node has run that the same command has set up: only its settings may change
	OtherNode               // any other node has run: nothing may change
	LostDisk                // the settings are those of a node, but its files are gone, or not mounted
)

// facts are what the settings and the disk say.
type facts struct {
	hasRun      bool // a node runs in the directory, or has stored keys or votes there
	hasCA       bool // the settings name the directory's own CA, and it has its key
	hasPolicy   bool
	isOwn       bool // see Request.IsOwn
	missesCerts bool // the settings name the directory's own folder of certificates, and there is none
}

func (f facts) state() State {
	switch {
	case f.hasRun && f.hasCA && f.isOwn:
		return OwnNode
	case f.hasRun:
		return OtherNode
	case f.hasCA || f.hasPolicy:
		return Unfinished
	case f.missesCerts:
		return LostDisk
	}
	return New
}

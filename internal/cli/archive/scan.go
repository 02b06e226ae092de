package archive

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/tarfile"
)

// valueBytesMax is the highest -max-value-size. A longer file is refused unread.
const valueBytesMax = 1 << 30

// Links says what becomes of symbolic links. By default, each is a problem.
type Links string

// The other choices.
const (
	FollowLinks Links = "follow"
	SkipLinks   Links = "skip"
)

// A scan reads a backup for import and for verify, so that both agree on which keys it holds.
type scan struct {
	job     *Job
	refused string // begins the report of a member that cannot be a key
	// value takes a key's value, reads it to its end, and returns its checksum.
	value func(e tarfile.Entry, source io.Reader) (sum uint64, err error)

	// history has the files of an ordinary archive by name, each followed by the hard links to it. It is nil for other
	// backups, which have neither links nor repeated names.
	history           *sorter[event]
	members, selected int64
	beforeInto        string          // a key that would have been selected by its name in the backup
	guesses           map[string]bool // those that the user was told
}

// An event is a file in an ordinary archive, or a hard link to it.
type event struct {
	Name     string
	Entry    tarfile.Entry // its Key is the file's key, or the link's; "" if the file was not read
	Link     bool
	Symbolic bool // such a link may stand before its file in the archive
	// IsLink marks a further event under the link's own name, so that a file of that name is noticed.
	IsLink   bool
	Spelling string // see tarfile.Member
}

func (s *scan) run(ctx context.Context, b Backup) error {
	s.job.Within, s.job.Origin = b.covers().within, b.covers().origin
	if t, isTar := b.(*Tar); isTar && !b.covers().exported {
		t.reader.CodePage, s.guesses = s.job.CodePage, map[string]bool{}
		s.history = newSorter(func(e *event) string {
			if e.Symbolic {
				return e.Name + "\x00"
			}
			return e.Name
		})
	}
	checkClocks := sync.OnceValue(func() error { return compareClocks(ctx, s.job.Pool) })
	err := b.each(&s.job.Progress, func(m tarfile.Member, source io.Reader) error {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if !m.Expires.IsZero() && s.job.Pool != nil && checkClocks() != nil {
			return checkClocks()
		}
		return s.visit(m, source)
	})
	switch {
	case err != nil:
		return err
	case s.selected == 0 && s.beforeInto != "":
		return fmt.Errorf("nothing is selected, because -key and -prefix select among the names that -into has made: write them like %q", s.beforeInto)
	case s.selected == 0 && s.members > 0 && !s.job.Selection.IsZero():
		return fmt.Errorf("-key, -prefix and -except select none of the backup's %d names", s.members)
	case s.selected == 0 && s.members > 0:
		return fmt.Errorf("none of the backup's %d names begins with %q; -prefix selects keys, and -into puts text in front of them", s.members, s.job.Prefix)
	case b.covers().mayLackKeys:
		s.job.problem("", "the export has warned that "+ListWarning)
	}
	for _, wanted := range s.job.unmatched() {
		if exported := b.covers().selection; !slices.Contains(slices.Concat(exported.Prefixes, exported.Keys), wanted) { // otherwise there was none
			s.job.problem("", fmt.Sprintf("no key matches %q", wanted))
		}
	}
	return nil
}

func (s *scan) close() {
	if s.history != nil {
		s.history.close()
	}
}

func (s *scan) visit(m tarfile.Member, source io.Reader) (err error) {
	isSymlink := m.Unfit == tarfile.IsSymlink
	switch {
	case isSymlink && s.job.Links == SkipLinks:
		return nil
	case isSymlink && s.job.Links == FollowLinks && m.Target != "" && m.Target != m.Key:
		m.Unfit, m.Link = "", m.Target
	case isSymlink && s.job.Links == FollowLinks:
		m.Unfit = "it is a symbolic link that leads to nothing within the archive"
	}
	s.members++
	happened := event{Name: m.Key, Spelling: m.Spelling}
	e := m.Entry
	if s.job.Revive && hasExpired(&e) {
		e.Expires, e.Exported = time.Time{}, false
	}
	e.Key = s.job.Into + m.Key
	if s.beforeInto == "" && s.job.Into != "" && !s.job.selects(e.Key) && s.job.selects(m.Key) {
		s.beforeInto = e.Key
	}
	// An unreadable folder, or a link to one, may hide the selected keys.
	hides := m.Unfit != "" && strings.HasPrefix(s.job.Prefix, strings.TrimSuffix(e.Key, "/")+"/")
	if hides || s.job.selects(e.Key) {
		s.selected++
		if e.Type == apitypes.LockType { // its run has long ended, and would never free it
			s.job.Progress.Locks.Add(1)
			s.job.remark(e.Key, "left out: it is a lock of Terraform")
			return nil
		}
		s.job.noteMatch(e.Key)
		if m.Guess != "" && !s.guesses[m.Guess] {
			s.guesses[m.Guess] = true
			s.job.note(fmt.Sprintf("%.200q and names like it %s", e.Key, m.Guess))
		}
		if err = checkMember(&m, e.Key); err == nil && m.Link == "" {
			e.Sum, err = s.value(e, source)
		}
		switch {
		case isUnfit(err):
			s.job.problem(e.Key, s.refused+err.Error())
		case err != nil:
			return err
		case m.Link != "":
			happened = event{Name: m.Link, Entry: e, Link: true, Symbolic: isSymlink}
			if m.Link != m.Key {
				if err := s.history.add(event{Name: m.Key, Entry: e, IsLink: true, Spelling: m.Spelling}); err != nil {
					return err
				}
			}
		default:
			happened.Entry = e
		}
	}
	if s.history == nil {
		return nil
	}
	return s.history.add(happened)
}

// checkMember returns an unfitError unless the member can be stored as k.
func checkMember(m *tarfile.Member, k string) error {
	_, err := key.FromPath(client.KeyPath(k))
	bad, _ := errors.AsType[*key.PathError](err)
	switch {
	case m.Damaged:
		return unfitError("it was damaged when the backup was made, so the backup has no value for it")
	case m.Unfit != "":
		return unfitError(m.Unfit)
	case m.Key == manifestName:
		return unfitError("it has the types of an exported folder: unpack this archive, and name the folder")
	case strings.HasPrefix(m.Key, tarfile.OwnFolder+"/") && !m.Exported:
		return unfitError("only the backup that it was unpacked from knows its key: use that backup as it was exported")
	case bad != nil && bad.Fault == key.Reserved:
		return unfitError("the name metrics and names that begin with _ are reserved; -into puts a prefix in front of all names")
	case err != nil:
		return unfitError(err.Error())
	case m.Size > valueBytesMax:
		return unfitError(fmt.Sprintf("it has %d bytes, but no value may have more than %d", m.Size, valueBytesMax))
	}
	return nil
}

// replay goes through the history. It calls link for each hard link, with the file that has the content. It calls
// repeated for a file that replaces an earlier one with other content.
func (s *scan) replay(link func(k string, target tarfile.Entry) error, repeated func(k string)) error {
	if s.history == nil {
		return nil
	}
	var file, named event
	linkName := ""
	return s.history.sorted().each(func(e *event) error {
		known := file.Name == e.Name && file.Entry.Key != ""
		collides := false
		if !e.Link && e.Entry.Key != "" {
			collides, named = named.Name == e.Name && named.Spelling != e.Spelling, *e
		}
		switch {
		case collides:
			s.job.problem(e.Entry.Key, "different files of the archive get this key, and only one can have it; name their encoding with -code-page, or rename them")
		case e.IsLink:
			linkName = e.Name
		case e.Link && known && e.Entry.Key == file.Entry.Key: // tar stores a file that is named twice as a link to itself
		case e.Link && known:
			return link(e.Entry.Key, file.Entry)
		case e.Symbolic:
			s.job.problem(e.Entry.Key, fmt.Sprintf("%sit is a symbolic link to %q, which is no file that was read%s", s.refused, e.Name, linkAdvice))
		case e.Link:
			s.job.problem(e.Entry.Key, fmt.Sprintf("%sit is a hard link to %q, which was left out%s", s.refused, e.Name, linkAdvice))
		case linkName == e.Name && e.Entry.Key != "": // links are stored last, so the older content would win
			s.job.problem(e.Entry.Key, "the archive has it as a hard link and then as a file, and the link's content was used"+linkAdvice)
		default:
			if known && e.Entry.Key != "" && e.Entry.Sum != file.Entry.Sum {
				repeated(e.Entry.Key)
			}
			file = *e
		}
		return nil
	})
}

const linkAdvice = tarfile.UnpackAdvice

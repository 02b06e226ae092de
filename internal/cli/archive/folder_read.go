package archive

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"syscall"

	"github.com/estorajed/estorajed/internal/model/tarfile"
)

const walkBatch = 256 // names that are read from a folder at a time

// A Folder is a Backup: an exported folder, or any other. It reads nothing outside, even if it follows symbolic links.
type Folder struct {
	root     *os.Root
	edited   bool
	links    Links
	followed int // links to folders on the walk's present path
	files    *sorter[folderFile]
	work     int64
	extent   extent
	ignore   []tarfile.Text // see tarfile.Begin
}

// A folderFile is a file that the manifest lists, or that the walk has found.
type folderFile struct {
	Name   string
	Listed bool
	Member tarfile.Member
}

// OpenFolder reads a folder's manifest and the names of its files. With edited, the files of an exported folder may
// differ from its manifest.
func OpenFolder(ctx context.Context, folder string, edited bool, links Links) (_ *Folder, err error) {
	f := &Folder{edited: edited, links: links, files: newSorter(func(f *folderFile) string { return f.Name })}
	if f.root, err = os.OpenRoot(folder); err != nil {
		return nil, err
	}
	if err = f.readManifest(); err == nil && !edited && f.has(tarfile.BeginName) && !f.has(tarfile.EndName) {
		err = fmt.Errorf("the folder lacks %s, so it was unpacked from an archive that is cut off%s", tarfile.EndName, editedAdvice)
	}
	if err == nil {
		err = f.walk(ctx, ".")
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

// Close frees the folder's temporary files.
func (f *Folder) Close() {
	f.files.close()
	f.root.Close()
}

func (f *Folder) covers() extent { return f.extent }

func (f *Folder) has(name string) bool {
	_, err := f.root.Lstat(name)
	return err == nil
}

func (f *Folder) readManifest() error {
	if _, err := f.root.Lstat(manifestName); errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return nil
	}
	file, _, err := f.openRegular(manifestName)
	if err != nil {
		return fmt.Errorf("%s: %w", manifestName, err)
	}
	defer file.Close()
	begin, end, err := readManifest(file, func(e tarfile.Entry, name string) error {
		return f.files.add(folderFile{Name: name, Listed: true, Member: tarfile.Member{Entry: e}})
	})
	if err == nil {
		f.extent, f.ignore = extentOf(begin, *end), begin.Ignore
	}
	return err
}

func (f *Folder) walk(ctx context.Context, folder string) error {
	dir, err := f.root.OpenFile(folder, os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if err == nil {
		defer dir.Close()
	}
	for err == nil && ctx.Err() == nil {
		var entries []fs.DirEntry
		entries, err = dir.ReadDir(walkBatch)
		for _, entry := range entries {
			if err := f.note(ctx, path.Join(folder, entry.Name()), entry); err != nil {
				return err
			}
		}
	}
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case err == io.EOF, folder == lostAndFound && errors.Is(err, fs.ErrPermission):
		return nil
	case folder == ".":
		return err
	}
	return f.files.add(folderFile{Name: folder, Member: tarfile.Member{Entry: tarfile.Entry{Key: folder + "/"}, Unfit: unreadable(err)}})
}

func (f *Folder) note(ctx context.Context, name string, entry fs.DirEntry) error {
	m := tarfile.Member{Entry: tarfile.Entry{Key: name}}
	switch {
	case slices.Contains(f.ignore, tarfile.Text(name)):
		return nil
	case entry.IsDir():
		return f.walk(ctx, name)
	case name == manifestName, name == tarfile.BeginName, name == tarfile.EndName:
		return nil
	case entry.Type()&fs.ModeSymlink != 0 && f.links == FollowLinks:
		return f.follow(ctx, name)
	case entry.Type()&fs.ModeSymlink != 0:
		m.Unfit = tarfile.IsSymlink
	case !entry.Type().IsRegular():
		m.Unfit = "it is not a regular file"
	default:
		if info, err := entry.Info(); err == nil {
			m.Size = info.Size()
		}
	}
	f.work += keyWork + m.Size
	return f.files.add(folderFile{Name: name, Member: m})
}

// followedMax bounds the links to folders within one path. Without it, a few links could multiply a tree without end.
const followedMax = 2

// follow notes what a symbolic link leads to, under the link's name.
func (f *Folder) follow(ctx context.Context, name string) error {
	m := tarfile.Member{Entry: tarfile.Entry{Key: name}}
	switch info, err := f.root.Stat(name); {
	case err != nil:
		m.Unfit = "it is a symbolic link that leads to nothing within the folder; 'tar -h' packs what lies outside"
	case info.IsDir() && (f.followed == followedMax || f.isAbove(info, name)):
		m.Unfit = "it is a symbolic link that leads in a circle, or through too many others"
	default:
		f.followed++
		defer func() { f.followed-- }()
		return f.note(ctx, name, fs.FileInfoToDirEntry(info))
	}
	return f.files.add(folderFile{Name: name, Member: m})
}

// isAbove reports whether name lies in a folder.
func (f *Folder) isAbove(folder fs.FileInfo, name string) bool {
	parent, err := f.root.Stat(path.Dir(name))
	return err == nil && os.SameFile(folder, parent) || path.Dir(name) != "." && f.isAbove(folder, path.Dir(name))
}

func (f *Folder) each(p *Progress, visit visitor) error {
	p.Total.Store(f.work)
	var listed *folderFile // the sort is stable, so a manifest's line comes just before its file
	missing := func() error {
		if listed == nil || f.edited {
			return nil
		}
		m := listed.Member
		if !m.Damaged {
			m.Unfit = "the manifest lists it, but its file is missing" + editedAdvice
		}
		return visit(m, nil)
	}
	err := f.files.sorted().each(func(file *folderFile) error {
		m := file.Member
		if listed != nil && !file.Listed && listed.Name == file.Name {
			m.Entry = listed.Member.Entry
		} else if err := missing(); err != nil {
			return err
		}
		if listed = nil; file.Listed {
			listed = file
			return nil
		}
		defer p.Done.Add(keyWork + file.Member.Size)
		return f.visitFile(file.Name, m, visit)
	})
	if err != nil {
		return err
	}
	return missing()
}

const editedAdvice = "; if that is on purpose, add -edited"

func (f *Folder) visitFile(name string, m tarfile.Member, visit visitor) error {
	if m.Unfit != "" {
		return visit(m, nil)
	}
	file, size, err := f.openRegular(name)
	if err != nil {
		m.Unfit = unreadable(err)
		return visit(m, nil)
	}
	defer file.Close()
	var value io.Reader = file
	if m.Size = size; m.Exported && !f.edited {
		value = tarfile.Checked(&m.Entry, file)
	}
	return visit(m, fileReader{value})
}

// openRegular opens a file, unless something else has taken its place. Without O_NONBLOCK, a named pipe would hang.
func (f *Folder) openRegular(name string) (*os.File, int64, error) {
	file, err := f.root.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, 0, err
	}
	info, err := file.Stat()
	if err == nil && !info.Mode().IsRegular() {
		err = errors.New("it is not a regular file")
	}
	if err != nil {
		file.Close()
		return nil, 0, err
	}
	return file, info.Size(), nil
}

// A fileReader marks its errors as concerning only one file.
type fileReader struct{ source io.Reader }

func (r fileReader) Read(p []byte) (int, error) {
	n, err := r.source.Read(p)
	switch {
	case err == tarfile.ErrChecksum:
		err = unfitError(err.Error() + editedAdvice)
	case err != nil && err != io.EOF:
		err = unfitError(unreadable(err))
	}
	return n, err
}

func unreadable(err error) string {
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		err = e.Err // the report names the file already
	}
	return "it cannot be read: " + err.Error()
}

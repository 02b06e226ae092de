package cli

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/feature/quota"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/rules"
)

// du prints the keys and bytes of each folder with a prefix. The list is sorted, so it holds one folder's sum at a time.
func du(ctx context.Context, in *invocation) error {
	prefix := ""
	if len(in.words) > 0 {
		prefix = in.words[0]
	}
	t, err := findTarget(in)
	if err != nil {
		return err
	}
	pool := t.pool(ctx)
	defer pool.Close()
	out, terminal := bufio.NewWriter(in.stdout), isTerminal(in.stdout)
	table := usageTable{out: out, exact: in.args.On("bytes")}
	versions, allVersions, err := sumVersions(ctx, pool, prefix)
	if err != nil {
		return err
	}
	printFolder := func(u usage, folder, name string) error {
		u.addRoom(versions[folder])
		delete(versions, folder)
		return table.print(u, name)
	}
	var folder string
	var inFolder, loose, total usage
	notes, err := pool.List(ctx, client.ListQuery{Prefix: prefix}, func(e apitypes.ListEntry) (err error) {
		if inFolder.keys > 0 && !strings.HasPrefix(e.Key, folder) {
			if err = printFolder(inFolder, folder, showKey(folder)); terminal {
				err = out.Flush()
			}
			inFolder = usage{}
		}
		total.add(e)
		if in := folderOf(e.Key, prefix); in != "" {
			folder = in
			inFolder.add(e)
		} else {
			loose.add(e)
		}
		return err
	})
	if err == nil { // errors of the prints come back from Flush
		if inFolder.keys > 0 {
			printFolder(inFolder, folder, showKey(folder))
		}
		for _, folder := range slices.Sorted(maps.Keys(versions)) { // all of their keys are deleted
			if folder != "" {
				printFolder(usage{}, folder, showKey(folder))
			}
		}
		if loose.keys > 0 || len(versions) > 0 {
			printFolder(loose, "", "(in no further folder)")
		}
		total.addRoom(allVersions)
		table.print(total, "total")
		if allVersions.keys > 0 {
			table.print(allVersions, "(earlier versions, included in the sizes above)")
		}
	}
	err = cmp.Or(err, out.Flush())
	if total.keys == 0 {
		in.advise(prefix)
	}
	if notes.Narrowed {
		in.note("the token may read only some of these keys, so the others are not counted")
	}
	if total.damaged > 0 && err == nil {
		err = errors.New("warning: the sizes leave out " + countOf(total.damaged, "damaged key"))
	}
	return endList(ctx, out, notes, err)
}

// folderOf returns the folder below the prefix in which k lies, or "".
func folderOf(k, prefix string) string {
	rest := strings.TrimPrefix(k, prefix)
	if slash := strings.IndexByte(rest, '/'); slash >= 0 {
		return k[:len(k)-len(rest)+slash+1]
	}
	return ""
}

// sumVersions returns what earlier versions take, by folder and in all. A client without a token sees none.
func sumVersions(ctx context.Context, pool *client.Pool, prefix string) (folders map[string]usage, all usage, err error) {
	folders = map[string]usage{}
	_, err = pool.Versions(ctx, prefix, func(v apitypes.Version) error {
		if v.Destroyed {
			return nil
		}
		copied := apitypes.ListEntry{Key: string(key.Key(v.Key).Version(strings.Repeat("0", key.VersionIDLength))), Size: &v.Size}
		sum := folders[folderOf(v.Key, prefix)]
		sum.add(copied)
		all.add(copied)
		folders[folderOf(v.Key, prefix)] = sum
		return nil
	})
	if status := client.StatusOf(err); errors.Is(err, client.ErrNoVersions) || status == http.StatusUnauthorized || status == http.StatusForbidden {
		err = nil // the list of keys says what is wrong, if anything is
	}
	return folders, all, err
}

// A usage is a sum over keys. room is what they count for a quota.
type usage struct{ keys, damaged, bytes, room int64 }

func (u *usage) add(e apitypes.ListEntry) {
	u.keys++
	if e.Size == nil {
		u.damaged++
		return
	}
	u.bytes += *e.Size
	u.room += quota.Cost(key.Key(e.Key), *e.Size)
}

func (u *usage) addRoom(other usage) { u.bytes, u.room = u.bytes+other.bytes, u.room+other.room }

// A usageTable has columns of fixed widths, because it is streamed.
type usageTable struct {
	out          io.Writer
	exact, begun bool
}

func (t *usageTable) print(u usage, name string) error {
	const columns = "%10v  %14v  %14v  %s\n"
	if !t.begun {
		t.begun = true
		fmt.Fprintf(t.out, columns, "KEYS", "SIZE", "FOR A QUOTA", "FOLDER")
	}
	var size, room any = u.bytes, u.room
	if !t.exact {
		size, room = rules.FormatBytes(u.bytes), rules.FormatBytes(u.room)
	}
	_, err := fmt.Fprintf(t.out, columns, u.keys, size, room, name)
	return err
}

package cli

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/estorajed/estorajed/internal/api/apitypes"
	"github.com/estorajed/estorajed/internal/client"
	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/quota"
	"github.com/estorajed/estorajed/internal/rules"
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
	var folder string
	var inFolder, loose, total usage
	notes, err := pool.List(ctx, client.ListQuery{Prefix: prefix}, func(e apitypes.ListEntry) (err error) {
		if inFolder.keys > 0 && !strings.HasPrefix(e.Key, folder) {
			if err = table.print(inFolder, showKey(folder)); terminal {
				err = out.Flush()
			}
			inFolder = usage{}
		}
		total.add(e)
		rest := strings.TrimPrefix(e.Key, prefix)
		if slash := strings.IndexByte(rest, '/'); slash >= 0 {
			folder = e.Key[:len(e.Key)-len(rest)+slash+1]
			inFolder.add(e)
		} else {
			loose.add(e)
		}
		return err
	})
	if err == nil { // errors of the prints come back from Flush
		if inFolder.keys > 0 {
			table.print(inFolder, showKey(folder))
		}
		if loose.keys > 0 {
			table.print(loose, "(in no further folder)")
		}
		table.print(total, "total")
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

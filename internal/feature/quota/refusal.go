package quota

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/estorajed/estorajed/internal/model/rules"
)

// An ExceededError says that a write does not fit into its prefix's quota. Nothing was written.
type ExceededError struct {
	Prefix string
	Quota  rules.Quota
	Cost   int64
	Remedy string // one that makes enough room
}

func (e *ExceededError) Error() string {
	return fmt.Sprintf("the prefix %.200q has a quota of %s, which leaves no space for %s more: %s",
		e.Prefix, rules.FormatSize(e.Quota.Bytes), rules.FormatBytes(e.Cost), e.Remedy)
}

// remedy says how to get the bytes that a write lacks. The caller holds the account's mu.
func (u *Upload) remedy(cost, lacking int64) string {
	a := u.account
	evictionHelps := a.quota.Evict && !a.stuck && cost <= a.quota.Bytes-a.last.fixedBytes+u.replaces
	switch {
	case cost > a.quota.Bytes:
		return "the value alone is too large; ask for a larger -quota"
	case evictionHelps && u.value != nil && cost > a.quota.Bytes/meteredShare:
		return "send the value with a Content-Length, so that entries are evicted for it"
	case evictionHelps:
		return "too little could be evicted in time; try again"
	case a.last.versionBytes >= lacking:
		remedy := fmt.Sprintf("earlier versions take %s; an admin removes them for good with 'estorajed destroy %s'", rules.FormatBytes(a.last.versionBytes), a.destroyFlag())
		isBelow := func(prefix string) bool { return prefix != a.prefix && strings.HasPrefix(prefix, a.prefix) }
		if slices.ContainsFunc(u.ledger.current.Load().quotas.Prefixes(), isBelow) { // the client may not read their names
			remedy += ", or better with longer prefixes: that command also covers other quotas, which lie within this one"
		}
		return remedy
	case u.kept || a.last.keptBytes > 0 && a.used()-a.last.versionBytes-a.last.keptBytes < lacking:
		return "ask for a larger -quota; under -keep, a delete alone frees no space"
	case a.quota.Evict:
		return "delete keys there; those with a ttl of their own or without a deadline are never evicted"
	}
	return "delete keys there"
}

// destroyFlag selects the account's prefix, in a form that can be pasted into a shell.
func (a *account) destroyFlag() string {
	if a.prefix == "" {
		return "-all"
	}
	var word strings.Builder
	for rest := a.prefix; rest != ""; {
		r, size := utf8.DecodeRuneInString(rest)
		switch {
		case r == utf8.RuneError || !unicode.IsPrint(r):
			size = 1
			fmt.Fprintf(&word, `$'\x%02x'`, rest[0])
		case r >= utf8.RuneSelf || unicode.IsLetter(r) || unicode.IsDigit(r) || strings.ContainsRune("/._-", r):
			word.WriteRune(r)
		default:
			word.WriteString(`\` + string(r))
		}
		rest = rest[size:]
	}
	if a.prefix[0] == '-' { // it would be taken for a flag
		return "-prefix=" + word.String()
	}
	return "-prefix " + word.String()
}

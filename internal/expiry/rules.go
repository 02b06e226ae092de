package expiry

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/register"
)

const (
	day    = 24 * time.Hour
	ttlMin = time.Second
	ttlMax = 36500 * day
)

var (
	errTTLForm  = errors.New("write a time such as 30s, 15m, 12h or 7d, or never")
	errTTLRange = errors.New("the time must be from 1s to 36500d, or never")
)

// ParseTTL parses a time such as 30s, 1h30m or 7d. A bare number is seconds. For "never" it returns 0.
func ParseTTL(text string) (time.Duration, error) {
	if text == "never" {
		return 0, nil
	}
	if strings.ContainsAny(text, "+-") {
		return 0, errTTLForm
	}
	if strings.Trim(text, "0123456789.") == "" {
		text += "s"
	}
	var days uint64
	var err error
	if number, rest, found := strings.Cut(text, "d"); found {
		if days, err = strconv.ParseUint(number, 10, 32); err != nil {
			return 0, errTTLForm
		}
		text = "0s" + rest
		if strings.IndexFunc(rest, unicode.IsLetter) == 0 {
			return 0, errTTLForm
		}
	}
	ttl, err := time.ParseDuration(text)
	if err != nil {
		return 0, errTTLForm
	}
	if days > uint64(ttlMax/day) || ttl > ttlMax {
		return 0, errTTLRange
	}
	if ttl += time.Duration(days) * day; ttl < ttlMin || ttl > ttlMax {
		return 0, errTTLRange
	}
	return ttl, nil
}

// Rules give the keys with certain prefixes a lifetime, if a write names none. The longest prefix comes first.
type Rules []rule

type rule struct {
	prefix string
	register.Lifetime
}

// For returns the lifetime of the longest prefix that k has. found is false if k has none of the prefixes.
func (rs Rules) For(k key.Key) (l register.Lifetime, found bool) {
	for _, r := range rs {
		if strings.HasPrefix(string(k), r.prefix) {
			return r.Lifetime, true
		}
	}
	return l, false
}

// ParseRules parses rules of the form PREFIX=TTL or PREFIX=TTL,renew. White space or commas separate them.
func ParseRules(text string) (Rules, error) {
	var rs Rules
	for _, word := range strings.FieldsFunc(text, func(r rune) bool { return r == ',' || unicode.IsSpace(r) }) {
		if word == "renew" {
			if len(rs) == 0 || rs[len(rs)-1].TTL == 0 {
				return nil, errors.New("renew must follow a rule with a time, as in cache/=30d,renew")
			}
			rs[len(rs)-1].Renew = true
			continue
		}
		r, err := parseRule(word)
		if err == nil && slices.ContainsFunc(rs, func(other rule) bool { return other.prefix == r.prefix }) {
			err = errors.New("this prefix has a rule already")
		}
		if err != nil {
			return nil, fmt.Errorf("%.64q: %w", word, err)
		}
		rs = append(rs, r)
	}
	slices.SortStableFunc(rs, func(a, b rule) int { return len(b.prefix) - len(a.prefix) })
	return rs, nil
}

func parseRule(word string) (r rule, err error) {
	i := strings.LastIndexByte(word, '=')
	switch {
	case i < 0:
		return r, errors.New("write a rule as PREFIX=TIME or PREFIX=TIME,renew, such as cache/=30d")
	case word[0] == '/':
		return r, errors.New("write the prefix without the first slash of the path; a key's own slash there is %2F")
	case strings.Contains(word[:i], "*"):
		return r, errors.New("a prefix has no wildcards: leave out the *, or write %2A for a star in the key")
	}
	if r.prefix, err = url.PathUnescape(word[:i]); err != nil {
		return r, errors.New("the prefix is percent-encoded as in a URL: write %25 for a percent sign")
	}
	r.TTL, err = ParseTTL(word[i+1:])
	return r, err
}

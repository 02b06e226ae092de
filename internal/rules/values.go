package rules

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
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

// parseKeep refuses "never": it could mean never to keep a version, or never to drop one.
func parseKeep(text string) (time.Duration, error) {
	keep, err := ParseTTL(text)
	if text != "none" && (err != nil || keep == 0) {
		return 0, errors.New("write a time from 1s to 36500d, such as 12h or 90d, or none to keep nothing")
	}
	return keep, nil
}

// FormatTTL formats a time that is not zero as ParseTTL reads it, such as 1d12h.
func FormatTTL(ttl time.Duration) (text string) {
	for i, unit := range []time.Duration{day, time.Hour, time.Minute} {
		if ttl >= unit {
			text += fmt.Sprintf("%d%c", int64(ttl/unit), "dhm"[i])
			ttl %= unit
		}
	}
	if ttl > 0 {
		text += ttl.String()
	}
	return text
}

// quotaMin is far above what a forgotten unit gives.
const quotaMin = 16 << 10

func parseQuota(text string) (q Quota, err error) {
	if text == "none" {
		return q, nil
	}
	if q.Bytes, err = ParseSize(text); err == nil && q.Bytes < quotaMin {
		err = fmt.Errorf("a quota is at least %s, or none", FormatSize(quotaMin))
	}
	return q, err
}

// sizeUnits are the units of sizes, each 1024 times the one before.
func sizeUnits() []string { return []string{"B", "K", "M", "G", "T"} }

// ParseSize parses a size in bytes: 64MiB, 64M and 67108864 are the same. MB is rejected as ambiguous: it may mean 10^6
// or 2^20 bytes.
func ParseSize(text string) (int64, error) {
	errInvalid := errors.New("write a size as 64MiB, 64M or 67108864")
	digits := strings.IndexFunc(text+" ", func(r rune) bool { return r < '0' || '9' < r })
	n, err := strconv.ParseInt(text[:digits], 10, 64)
	if err != nil {
		return 0, errInvalid
	}
	unit := strings.ToUpper(strings.TrimSpace(text[digits:]))
	if unit == "" {
		return n, nil
	}
	power := slices.Index(sizeUnits(), strings.TrimSuffix(unit, "IB"))
	if power < 0 || unit == "BIB" {
		return 0, errInvalid
	}
	if n > math.MaxInt64>>(10*power) {
		return 0, errInvalid
	}
	return n << (10 * power), nil
}

// FormatSize formats n in the largest unit that gives a whole number.
func FormatSize(n int64) string {
	power := 0
	for n != 0 && n%1024 == 0 && power < len(sizeUnits())-1 {
		n /= 1024
		power++
	}
	if power == 0 {
		return fmt.Sprintf("%d bytes", n)
	}
	return fmt.Sprintf("%d%siB", n, sizeUnits()[power])
}

// FormatBytes formats n for people, rounded to a tenth of its unit.
func FormatBytes(n int64) string {
	size, unit := float64(n), 0
	for units := []string{"B", "KiB", "MiB", "GiB", "TiB", "PiB"}; ; unit++ {
		if size < 1024 || unit == len(units)-1 {
			return strings.TrimSuffix(fmt.Sprintf("%.1f", size), ".0") + " " + units[unit]
		}
		size /= 1024
	}
}

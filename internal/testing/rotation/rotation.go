// Package rotation divides a long campaign into parts, so that successive runs can take turns.
package rotation

import "fmt"

// A Part is one of several equal parts of a list. The field Of is their count, and the field Number starts at 1. The
// zero Part is the whole list. A Part is a flag.Value, written as 3/7.
type Part struct{ Number, Of int }

func (p *Part) String() string {
	if p.Of == 0 {
		return ""
	}
	return fmt.Sprintf("%d/%d", p.Number, p.Of)
}

// Set parses the text of a flag; an empty text means the whole list.
func (p *Part) Set(text string) error {
	var q Part
	if text != "" {
		_, err := fmt.Sscanf(text, "%d/%d", &q.Number, &q.Of)
		if err != nil || q.Number < 1 || q.Number > q.Of || q.String() != text {
			return fmt.Errorf("a part is written as 3/7, which means the third of seven")
		}
	}
	*p = q
	return nil
}

// Share returns one part of a list: every p.Of-th element. Neighbours fall into different parts, because they often
// take equally long.
func Share[T any](p Part, all []T) (share []T) {
	if p.Of == 0 {
		return all
	}
	for i := p.Number - 1; i < len(all); i += p.Of {
		share = append(share, all[i])
	}
	return share
}

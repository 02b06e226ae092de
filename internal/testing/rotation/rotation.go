// Package rotation divides a long list of tests into parts, so that each CI run can execute a different part.
package rotation

import "fmt"

// A Part is one of several equal parts of a list. Part{Number: 3, Of: 7} is the third of seven parts. The zero Part is
// the whole list. A Part is a flag.Value, written as 3/7.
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
			return fmt.Errorf("want N/M with 1 <= N <= M; for example, 3/7 selects the third of seven parts")
		}
	}
	*p = q
	return nil
}

// Select returns one part of a list: for the part 3/7, every seventh element, starting with the third. Adjacent tests
// often have similar running times, so spreading them out balances the parts.
func Select[T any](p Part, all []T) (selected []T) {
	if p.Of == 0 {
		return all
	}
	for i := p.Number - 1; i < len(all); i += p.Of {
		selected = append(selected, all[i])
	}
	return selected
}

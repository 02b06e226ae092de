package timing

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

func TestNestedStepsAreCountedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var steps Steps
		ctx := context.WithValue(t.Context(), Key{}, &steps)
		Add(ctx, Accept, time.Second, 1)
		forward := Begin(ctx)
		time.Sleep(5 * time.Second)
		Add(ctx, Accept, 3*time.Second, 2, 3)
		Add(ctx, Prepare, Resolution-1, 4)
		Add(ctx, numSteps, time.Second) // of a later release
		forward.End(Forward, 5)
		var got []string
		for _, e := range steps.Entries() {
			got = append(got, fmt.Sprintf("%v %v %d", e.Step, e.Took, e.Nodes))
		}
		if want := "[accept 4s [2 3] forward 2s [5]]"; fmt.Sprint(got) != want {
			t.Errorf("%v, want %s", got, want)
		}
	})
}

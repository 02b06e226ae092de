//go:build system

package acceptance

import "testing"

// Release 0.5 writes no -require-tokens, and its calls say nothing of the recipient.
func TestUpgradeOfAClusterFromInit(t *testing.T) {
	t.Parallel()
	forEachRelease(t, func(t *testing.T, released string) {
		if hasPolicy(t, released) {
			t.Run("never open", func(t *testing.T) { testNeverOpen(t, released) })
			t.Run("early image", func(t *testing.T) { testEarlyImage(t, released, "") })
		}
	})
}

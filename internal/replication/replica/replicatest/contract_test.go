package replicatest_test

import (
	"testing"

	"github.com/estorajed/estorajed/internal/replication/replica"
	"github.com/estorajed/estorajed/internal/replication/replica/replicatest"
)

func TestMemoryStoreKeepsContract(t *testing.T) {
	replicatest.Run(t, func(*testing.T) replica.Store { return &replicatest.Store{} })
}

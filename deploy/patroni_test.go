package deploy

import (
	"os"
	"testing"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/tests/testutil/must"
)

// Patroni can die at the end of its retries of etcd, and leave PostgreSQL running. The role check must
// fail before the leader key then expires, or the VIP would lead to the old primary.
func TestPatroniRoleCheckFailsBeforeElection(t *testing.T) {
	var patroni struct {
		Bootstrap struct {
			DCS struct {
				TTL          int `yaml:"ttl"`
				LoopWait     int `yaml:"loop_wait"`
				RetryTimeout int `yaml:"retry_timeout"`
			} `yaml:"dcs"`
		} `yaml:"bootstrap"`
	}
	must.Do(t, yaml.Unmarshal(must.Get(os.ReadFile("examples/postgresql-patroni.yml"))(t), &patroni))
	dcs := patroni.Bootstrap.DCS
	limit := time.Duration(dcs.TTL-dcs.LoopWait-dcs.RetryTimeout) * time.Second

	checks := parse(t, "postgresql.yaml").Document.Checks
	primary, ok := slicesx.Find(checks, func(c fsm.Check) bool { return c.Name == "primary" })
	if !ok {
		t.Fatal("postgresql.yaml has no health check named primary")
	}
	if got := primary.DetectionTime(); got >= limit {
		t.Errorf("the detection time of primary = %v, want less than ttl - loop_wait - retry_timeout (%v)", got, limit)
	}
}

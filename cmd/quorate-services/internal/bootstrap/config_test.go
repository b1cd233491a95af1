package bootstrap

import (
	"log/slog"
	"strings"
	"testing"
)

func TestInvalidTemplateLogsNoSecret(t *testing.T) {
	var log strings.Builder
	defer slog.SetDefault(slog.Default())
	slog.SetDefault(slog.New(slog.NewTextHandler(&log, nil)))
	b := nodeBootstrap{dataDir: t.TempDir()}
	peers := []string{"10.0.0.1:7950", "10.0.0.2:7950", "10.0.0.3:7950"}
	b.renderValidConfig([]byte(templateWithoutPeers), "n1", peers)
	b.renderValidConfig([]byte(templateWithoutPeers+"\nbgp: {password:s3cret}\n"), "n1", peers)
	if got := log.String(); !strings.Contains(got, "bgp: unknown key") || strings.Contains(got, "s3cret") {
		t.Errorf("the log for a template with a typo is %q, want the error without the password", got)
	}
}

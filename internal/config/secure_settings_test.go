package config

import (
	"bytes"
	"os"
	"testing"
)

func TestChartHasTheSecureSettings(t *testing.T) {
	have, err := os.ReadFile("../../" + ChartTemplatePath)
	if err != nil || !bytes.Equal(have, ChartTemplate()) {
		t.Errorf("%s is stale (%v): go run ./internal/config/gendoc", ChartTemplatePath, err)
	}
}

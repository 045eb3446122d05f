package peers

import "path/filepath"

const googleProtoFiles = "google-proto-files@5.0.3"

// GoogleAPIs returns a folder with the .proto files of Google's APIs, under the paths by which they are imported.
func (c *Cache) GoogleAPIs() (string, error) {
	dir, err := c.npm("google-apis", googleProtoFiles)
	return filepath.Join(dir, "node_modules", "google-proto-files"), err
}

// OpenTelemetryProtos returns a jar with the .proto files of a release of OpenTelemetry's protocol, such as 1.11.0.
func (c *Cache) OpenTelemetryProtos(release string) (string, error) {
	libs, err := c.maven("opentelemetry-proto-"+release, "opentelemetry.xml", release+"-alpha")
	return filepath.Join(libs, "opentelemetry-proto-"+release+"-alpha.jar"), err
}

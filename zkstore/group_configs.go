package zkstore

import (
	"slices"
	"strings"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// groupConfigDirs have a znode for each group and each subscription to client metrics that has settings. Only Barnabas reads
// them, by watches. A change leaves no notification: clients choose the names of groups freely, and could use up the limit of
// notifications, which topics need.
var groupConfigDirs = map[metadata.ResourceType]string{
	metadata.GroupResource:         configPath + "/groups",
	metadata.ClientMetricsResource: configPath + "/client-metrics",
}

// maxGroupZnodeName limits an escaped name, because all names of a directory are in one response.
const maxGroupZnodeName = 1024

func groupZnodeName(name string) string {
	if name == "." || name == ".." {
		return strings.ReplaceAll(name, ".", "%2E")
	}
	return escapeName(name)
}

// groupConfigPathOf is configPathOf for the resources of groupConfigDirs.
func groupConfigPathOf(r metadata.ConfigResource) (path string, ok bool) {
	dir, ok := groupConfigDirs[r.Type]
	if !ok || r.Name == "" {
		return "", false
	}
	return strings.TrimPrefix(dir, configPath+"/") + "/" + groupZnodeName(r.Name), true
}

// groupResourceOf is configResourceOf for the znodes below groupConfigDirs. It ignores a name that is not escaped as usual.
func groupResourceOf(path string) (r metadata.ConfigResource, ok bool) {
	dir, escaped := splitPath(path)
	name, _ := unescapeName(escaped) // empty after an error
	for kind, known := range groupConfigDirs {
		if dir == known && name != "" && groupZnodeName(name) == escaped {
			return metadata.ConfigResource{Type: kind, Name: name}, true
		}
	}
	return r, false
}

// checkResourceStorable returns an error if the settings of a resource cannot be stored in ZooKeeper. Resources that are
// invalid for other reasons are left for the controller to reject.
func (s *Store) checkResourceStorable(r metadata.ConfigResource) error {
	if _, ok := groupConfigPathOf(r); !ok {
		return nil
	}
	if s.Supports(metadata.GroupSettings) != nil {
		return protocol.Errorf(protocol.ErrUnsupportedVersion,
			"Settings of %s are not supported with metadata in ZooKeeper before `barnabas cluster close-to-apache`.", r)
	}
	if len(groupZnodeName(r.Name)) > maxGroupZnodeName {
		return protocol.Errorf(protocol.ErrInvalidRequest, "A name with settings in ZooKeeper can have at most %d bytes when URL-encoded.", maxGroupZnodeName)
	}
	return nil
}

// groupConfigStep returns the step that writes settings below groupConfigDirs, and has the znode read afterwards, which sets its
// watch. A znode without settings is deleted, because no budget would count it. The caller must hold mu.
func (s *Store) groupConfigStep(path string, config map[string]string, stat *zk.Stat) step {
	s.session.noteChange(path)
	switch {
	case len(config) > 0:
		return step{s.put(path, configData(config), stat)}
	case stat != nil:
		return step{&zk.DeleteRequest{Path: path, Version: stat.Version}}
	}
	return nil
}

// listGroupConfigs returns the resources below one of groupConfigDirs that the image lacks, and watches for more.
func (r *reader) listGroupConfigs(dir string) (resources []metadata.ConfigResource, err error) {
	names, _, err := r.session.childrenOrWatch(dir)
	for _, path := range joinPaths(dir, names) {
		if resource, ok := groupResourceOf(path); ok && len(r.image.Config(resource.Type, resource.Name)) == 0 {
			resources = append(resources, resource)
		}
	}
	return resources, tolerate(wrapAuthorizationError(dir, err), r.skip)
}

// readNewGroupConfigs reads the new znodes of those groupConfigDirs that are among the changed paths.
func (r *reader) readNewGroupConfigs(changed map[string]struct{}) ([]metadata.Record, error) {
	var resources []metadata.ConfigResource
	for _, dir := range groupConfigDirs {
		if _, ok := changed[dir]; !ok {
			continue
		}
		found, err := r.listGroupConfigs(dir)
		if err != nil {
			return nil, err
		}
		resources = slices.Concat(resources, found)
	}
	return readEach(resources, r.rereadConfig)
}

// readAllGroupConfigs reads the settings of all groups and client metrics that are in ZooKeeper or in the image.
func (r *reader) readAllGroupConfigs() ([]metadata.Record, error) {
	var resources []metadata.ConfigResource
	for kind, dir := range groupConfigDirs {
		found, err := r.listGroupConfigs(dir)
		if err != nil {
			return nil, err
		}
		resources = slices.Concat(resources, found)
		for _, name := range r.image.ConfigNames(kind) {
			resources = append(resources, metadata.ConfigResource{Type: kind, Name: name})
		}
	}
	return readEach(resources, r.rereadConfig)
}

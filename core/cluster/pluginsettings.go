package cluster

import "github.com/gdask/gdask/plugins"

// PluginSettings is the type of LocalOptions.Plugins. It says where plugins are, and configures them by name:
//
//	cluster.PluginSettings{
//		Dirs:    []string{"bin"},
//		Classes: map[string]cluster.ClassSettings{"cache": {Config: map[string]any{"directory": "/data"}}},
//	}
//
// [plugins.Settings] documents its fields.
type PluginSettings = plugins.Settings

// ClassSettings configures a worker class in PluginSettings.Classes. The settings of the other kinds of
// plugins embed it. [plugins.ClassSettings] documents its fields.
type ClassSettings = plugins.ClassSettings

// ProtocolSettings configures a comm protocol in PluginSettings.Protocols.
// [plugins.ProtocolSettings] documents its fields.
type ProtocolSettings = plugins.ProtocolSettings

// ManagerSettings configures a cluster manager in PluginSettings.Managers.
// [plugins.ManagerSettings] documents its fields.
type ManagerSettings = plugins.ManagerSettings

// AdmissionSettings configures an admission plugin in PluginSettings.Admission.
// [plugins.AdmissionSettings] documents its fields.
type AdmissionSettings = plugins.AdmissionSettings

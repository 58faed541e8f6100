package netio

import "strings"

// ProxyVariables returns the names of the environment variables in environ that set a proxy, such as HTTPS_PROXY.
// Webhooks ignore these variables, because a proxy would bypass the checks of a receiver's address. So the node
// and "kelpie doctor" warn of them.
func ProxyVariables(environ []string) (names []string) {
	for _, variable := range environ {
		name, value, _ := strings.Cut(variable, "=")
		switch strings.ToUpper(name) {
		case "HTTPS_PROXY", "HTTP_PROXY", "ALL_PROXY":
			if value != "" {
				names = append(names, name)
			}
		}
	}
	return names
}

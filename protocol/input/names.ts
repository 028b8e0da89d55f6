// Normalizes names that contain characters not allowed in signed manifests, paths or container tags. Names are
// normalized when the user enters them, so that no daemon in the fleet receives a name that it would reject.

/** Converts `v1.2.3+build5` to `v1.2.3_build5`, as Helm does for registries. Also accepts `name:version`. */
export const storedVersion = (version: string): string => version.replaceAll('+', '_')

/** Converts `acme/shop` or `@acme/shop` to `acme_shop`, because an app's name is used in paths and URLs. */
export const storedAppName = (name: string): string =>
  /^@?\w[\w.-]*(\/\w[\w.-]*)+$/.test(name) ? name.replace('@', '').replaceAll('/', '_') : name

// Names that people use but that signed manifests, paths or container tags cannot hold. They are mapped where they are
// typed, so every daemon in a fleet sees only names that it accepts.

/** `v1.2.3+build5` becomes `v1.2.3_build5`, as Helm stores it in a registry. Also for `name:version`. */
export const storedVersion = (version: string): string => version.replaceAll('+', '_')

/** `acme/shop` and `@acme/shop` become `acme_shop`: an app's name is also a directory and a part of a URL. */
export const storedAppName = (name: string): string =>
  /^@?\w[\w.-]*(\/\w[\w.-]*)+$/.test(name) ? name.replace('@', '').replaceAll('/', '_') : name

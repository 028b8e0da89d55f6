// Assembles fleetd's Debian package and tarball from a build and a Node, on any operating system. `host add` and
// `upgrade` give it fleetctl's own build, and packaging/ a new one. It runs no other program, and knows no host.
import { VERSION } from '../../version.ts'
import type { Recipe } from './programs.ts'
import type { Runtime } from './runtime.ts'

export { ARCHITECTURE_NAMES, type Architecture, fromNodeArchitecture, isArchitecture } from './architectures.ts'
export { compress } from './archive.ts'
export { chooseNode, type Platform } from './choose-node.ts'
export { debianVersion, debOf } from './deb.ts'
export { endOfLifeNotice } from './end-of-life.ts'
export { type Recipe, tarballOf } from './programs.ts'
export { type Runtime, readRuntime } from './runtime.ts'

/** The recipe for a package of this fleetctl's own build, which is the directory of its bundles. */
export const ownRecipe = (runtime: Runtime): Recipe => ({
  build: import.meta.dirname,
  version: VERSION,
  architecture: runtime.architecture,
  runtime,
  date: new Date(),
})

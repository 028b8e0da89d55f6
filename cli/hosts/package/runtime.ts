import { existsSync, readFileSync, realpathSync, statSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { ARCHITECTURE_NAMES, ARCHITECTURES, type Architecture } from './architectures.ts'
import { foreignLibraries } from './depends.ts'
import { type Elf, parseElf } from './elf.ts'

/** The Node that a package includes. */
export interface Runtime {
  readonly binary: Buffer
  readonly version: string
  readonly architecture: Architecture
  readonly elf: Elf
  /** Undefined if the binary was installed without it. */
  readonly licence: string | undefined
}

/** The major version in `engines.node` of package.json. */
export const OLDEST_NODE = 26

/** The name of Node's licence beside the binary in our own packages. */
export const NODE_LICENCE = 'node.LICENSE'
/** The possible paths of Node's licence relative to its binary, covering release archives and NodeSource's packages. */
const LICENCES = [NODE_LICENCE, '../LICENSE', 'LICENSE', '../share/doc/node/LICENSE', '../share/doc/nodejs/LICENSE']

/** Reads a Node binary and its licence. Throws as `inspectRuntime` does. */
export function readRuntime(file: string, architecture?: Architecture): Runtime {
  if (!statSync(file, { throwIfNoEntry: false })?.isFile()) throw new Error('it is not a file')
  const path = realpathSync(file)
  const licence = LICENCES.map(name => join(dirname(path), name))
    .filter(name => existsSync(name))
    .map(name => readFileSync(name, 'utf8'))
    .find(text => text.startsWith('Node.js'))
  return inspectRuntime(readFileSync(path), licence, architecture)
}

/**
 * Inspects a Node binary without running it, since it may be for another architecture. Throws the reason if its version
 * is unsupported, if it needs more than the C and C++ runtime, or if it does not match the `wanted` architecture.
 */
export function inspectRuntime(binary: Buffer, licence: string | undefined, wanted?: Architecture): Runtime {
  const elf = parseElf(binary)
  if (elf === undefined) throw new Error('it is not a Linux executable')
  const architecture = ARCHITECTURE_NAMES.find(name => ARCHITECTURES[name].machine === elf.machine)
  if (architecture === undefined) throw new Error(`it is for none of ${ARCHITECTURE_NAMES.join(', ')}`)
  if (wanted !== undefined && architecture !== wanted) throw new Error(`it is for ${architecture}, not ${wanted}`)
  const foreign = foreignLibraries(elf)
  if (foreign.length > 0) throw new Error(`it needs ${foreign.join(', ')}, which a host may not have`)
  const version = versionIn(binary)
  if (version === undefined) throw new Error('it is not Node')
  if (Number.parseInt(version, 10) < OLDEST_NODE)
    throw new Error(`it is Node ${version}, and fleetd needs ${OLDEST_NODE} or newer`)
  return { binary, version, architecture, elf, licence }
}

/** Finds a Node binary's version from the inspector's name string, such as `node.js/v26.1.0`. */
function versionIn(bytes: Buffer): string | undefined {
  const mark = 'node.js/v'
  for (let at = bytes.indexOf(mark); at >= 0; at = bytes.indexOf(mark, at + 1)) {
    const version = /^\d+\.\d+\.\d+/.exec(bytes.toString('latin1', at + mark.length, at + 32))
    if (version !== null) return version[0]
  }
  return undefined
}

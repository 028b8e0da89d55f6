import { existsSync, readFileSync, realpathSync, statSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { compareVersions, foreignLibraries } from './depends.ts'
import { type Elf, parseElf } from './elf.ts'
import type { Architecture } from './native.ts'
import { MANIFEST } from './project.ts'

/** The Node runtime that is bundled in a self-contained package. */
export interface Runtime {
  readonly path: string
  readonly version: string
  readonly architecture: Architecture
  readonly elf: Elf
  readonly licence: string
}

/** Maps the ELF header's e_machine value to a Debian architecture. */
const MACHINES: Readonly<Record<number, Architecture>> = { 62: 'amd64', 183: 'arm64', 40: 'armhf' }

/** The possible paths of Node's licence relative to its binary, covering release archives and NodeSource's packages. */
const LICENCES = ['../LICENSE', 'LICENSE', '../share/doc/node/LICENSE', '../share/doc/nodejs/LICENSE']

/**
 * Inspects a Node binary without running it, since it may be for another architecture. Throws if its version is
 * unsupported, if it needs libraries beyond the C and C++ runtime, or if it does not match the given `architecture`.
 */
export function readRuntime(file: string, architecture?: Architecture): Runtime {
  const refusal = (cause: string): Error =>
    new Error(
      `cannot package ${file}: ${cause}; unpack a Linux release of Node${architecture ? ` for ${architecture}` : ''} ` +
        'from nodejs.org and pass --node DIRECTORY/bin/node',
    )
  if (!statSync(file, { throwIfNoEntry: false })?.isFile()) throw refusal('it is not a file')
  const path = realpathSync(file)
  const bytes = readFileSync(path)
  const elf = parseElf(bytes)
  if (elf === undefined) throw refusal('it is not a Linux executable')
  const found = MACHINES[elf.machine]
  if (found === undefined) throw refusal(`it is for none of ${Object.values(MACHINES).join(', ')}`)
  if (architecture !== undefined && found !== architecture) throw refusal(`it is for ${found}, not ${architecture}`)
  const foreign = foreignLibraries(elf)
  if (foreign.length > 0) throw refusal(`it needs ${foreign.join(', ')}, which a host may not have`)
  const version = versionIn(bytes)
  if (version === undefined) throw refusal('it is not Node')
  if (!isSupported(version)) throw refusal(`it is Node ${version}, and fleetd needs ${MANIFEST.engines.node}`)
  const licence = LICENCES.map(name => join(dirname(path), name))
    .filter(name => existsSync(name))
    .map(name => readFileSync(name, 'utf8'))
    .find(text => text.startsWith('Node.js'))
  if (licence === undefined) throw refusal(`its licence is not in ${join(dirname(path), LICENCES[0]!)}`)
  return { path, version, architecture: found, elf, licence }
}

/** Finds a Node binary's version from the inspector's name string, such as `node.js/v22.12.0`. */
function versionIn(bytes: Buffer): string | undefined {
  const mark = 'node.js/v'
  for (let at = bytes.indexOf(mark); at >= 0; at = bytes.indexOf(mark, at + 1)) {
    const version = /^\d+\.\d+\.\d+/.exec(bytes.toString('latin1', at + mark.length, at + 32))
    if (version !== null) return version[0]
  }
  return undefined
}

/** Whether `engines` in package.json, whose ranges are `^X.Y` and `>=X`, allows a version. */
function isSupported(version: string): boolean {
  return MANIFEST.engines.node.split(' || ').some(range => {
    const oldest = range.replace(/^\D+/, '')
    const sameMajor = Number.parseInt(version, 10) === Number.parseInt(oldest, 10)
    return compareVersions(version, oldest) >= 0 && (sameMajor || range.startsWith('>='))
  })
}

import type { ChildProcess } from 'node:child_process'
import type { Readable, Writable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { pipeline } from 'node:stream/promises'
import { extract } from 'tar-stream'
import { headOf, type SourceEntry } from './entry.ts'
import type { Warnings } from './warnings.ts'

// Detects file capabilities. Node cannot read extended attributes, so this runs getcap, or tar as a fallback.

const CAPABILITY_LOST = 'an image does not keep file capabilities, so the program runs without them'
const UNCHECKED = 'could not check for file capabilities, which an image does not keep; install getcap (libcap)'
/** The PAX header key under which tar records a file's capabilities. */
const CAPABILITY_KEY = 'SCHILY.xattr.security.capability'
const FILES_PER_CALL = 200

/** Warns about the extended attributes of an archive's member, given the keys of its PAX header. */
export function warnOfAttributes(path: string, keys: readonly string[], warnings: Warnings): void {
  if (keys.includes(CAPABILITY_KEY)) warnings.add(CAPABILITY_LOST, path)
  if (keys.some(key => /^SCHILY\.(acl\.|xattr\.(user|trusted|system)\.)/.test(key)))
    warnings.add('an image does not keep ACLs or extended attributes', path)
}

/** Warns about executables below `root` that have file capabilities. */
export async function warnOfCapabilities(
  root: string,
  entries: readonly SourceEntry[],
  warnings: Warnings,
  signal: AbortSignal,
): Promise<void> {
  if (process.platform !== 'linux') return
  const executables = entries.filter(entry => entry.type === 'file' && (entry.mode & 0o111) !== 0)
  for (let at = 0; at < executables.length; at += FILES_PER_CALL) {
    const some = executables.slice(at, at + FILES_PER_CALL)
    const paths = some.map(({ path }) => `./${path}`)
    const capable = (await askGetcap(root, paths, signal)) ?? (await askTar(root, paths, signal))
    signal.throwIfAborted()
    for (const path of capable ?? []) warnings.add(CAPABILITY_LOST, path.slice('./'.length))
    if (capable === undefined) for (const entry of some) if (isElf(entry)) warnings.add(UNCHECKED, entry.path)
  }
}

const isElf = (entry: SourceEntry): boolean =>
  entry.type === 'file' && headOf(entry, 4).toString('latin1') === '\x7fELF'

async function askGetcap(root: string, paths: string[], signal: AbortSignal): Promise<string[] | undefined> {
  const output = await run('getcap', paths, root, signal, text)
  if (output === undefined) return undefined
  // A line is "PATH CAPABILITIES", where the second part is like "cap_net_raw=ep", "=ep" or "= cap_net_raw+ep".
  return paths.filter(path => ['cap_', '='].some(start => `\n${output}`.includes(`\n${path} ${start}`)))
}

function askTar(root: string, paths: string[], signal: AbortSignal): Promise<string[] | undefined> {
  const options = ['-cf', '-', '--xattrs', '--hard-dereference', '--no-unquote']
  return run('tar', [...options, ...paths], root, signal, async output => {
    const capable: string[] = []
    const tar = extract()
    tar.on('entry', (header, content, next) => {
      if (CAPABILITY_KEY in ((header as { pax?: object | null }).pax ?? {})) capable.push(header.name)
      content.on('end', () => next()).resume()
    })
    await pipeline(output, tar as unknown as Writable)
    return capable
  })
}

/** Runs a program and parses its output with `read`. Returns undefined if the program is missing or fails. */
async function run<T>(
  program: string,
  args: string[],
  cwd: string,
  signal: AbortSignal,
  read: (output: Readable) => Promise<T>,
): Promise<T | undefined> {
  // Load child_process at run time, because the fleetctl bundle replaces static imports of this module with a stub to
  // speed up startup.
  const { spawn } = process.getBuiltinModule('node:child_process')
  // Drop relative PATH entries, which could run programs from the source directory.
  const PATH = `${process.env.PATH ?? '/usr/bin:/bin'}:/usr/sbin:/sbin`
    .split(':')
    .filter(directory => directory.startsWith('/'))
    .join(':')
  let child: ChildProcess | undefined
  try {
    child = spawn(program, args, { cwd, signal, env: { PATH }, stdio: ['ignore', 'pipe', 'ignore'] })
    const exited = new Promise((resolve, reject) => child?.on('error', reject).on('close', resolve))
    const [code, result] = await Promise.all([exited, read(child.stdout!)])
    return code === 0 ? result : undefined
  } catch {
    child?.kill()
    return undefined
  }
}

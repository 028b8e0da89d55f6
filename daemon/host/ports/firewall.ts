import { existsSync, statSync } from 'node:fs'
import { arch, release } from 'node:os'
import { join, relative } from 'node:path'
import { runCommand } from '../../base/command.ts'
import { AppGroup, CGROUPS } from '../drivers/index.ts'
import type { Claims } from './claims.ts'
import { rulesOf } from './rules.ts'

const NFT_TIMEOUT_MS = 10_000
/** Reloading nftables.service flushes every table, so unchanged rules are loaded again after this time. */
const RELOAD_MS = 10_000

/** Loads the rules for the claims into the kernel. It runs nft only on a host that has, or had, rules. */
export class Firewall {
  /** Why the rules are not in force, with the remedy. */
  problem: string | undefined
  private tried: { readonly key: string; readonly at: number } | undefined

  async apply(claims: Claims): Promise<void> {
    const apps = Object.keys(claims).filter(app => claims[app]!.mayTake !== undefined)
    const unsupported = AppGroup.problem() ?? kernelProblem()
    if (unsupported !== undefined) {
      this.problem = unsupported
      return
    }
    const paths = apps.flatMap(app => {
      const path = new AppGroup(app).existing()
      return path === undefined ? [] : [{ app, path }]
    })
    if (paths.length === 0 && this.tried === undefined) return
    const groups = new Map(paths.map(({ app, path }) => [app, relative(CGROUPS, path)]))
    // Only the machine's root cgroup has no type.
    const script = rulesOf(claims, { groups, isNamespace: existsSync(join(CGROUPS, 'cgroup.type')) })
    // A rule holds the inode number of its cgroup, so it does not match one that has been recreated.
    const [key, at] = [`${paths.map(({ path }) => statSync(path).ino)} ${script}`, performance.now()]
    if (key === this.tried?.key && at - this.tried.at < RELOAD_MS) return
    this.problem = await load(script)
    this.tried = paths.length === 0 ? undefined : { key, at }
  }
}

/** Linux 5.14 can panic on a cgroup match, and on 32-bit hosts the match is never true. */
function kernelProblem(): string | undefined {
  const [major = 0, minor = 0] = release()
    .split('.')
    .map(part => Number.parseInt(part, 10))
  const isUsable = (major > 5 || (major === 5 && minor >= 15)) && !['arm', 'ia32'].includes(arch())
  return isUsable ? undefined : 'that needs a 64-bit host with Linux 5.15 or later'
}

/** Returns the cause if the rules cannot be loaded. */
async function load(script: string): Promise<string | undefined> {
  let output = ''
  const result = await runCommand({
    command: ['nft', '-f', '-'],
    cwd: '/',
    env: { PATH: `${process.env.PATH}:/usr/sbin:/sbin`, LC_ALL: 'C' },
    stdin: Buffer.from(script),
    timeout: NFT_TIMEOUT_MS,
    signal: new AbortController().signal,
    onOutput(_stream, chunk) {
      output ||= chunk.toString()
    },
  })
  if (result.end === 'not-run') return `${result.error.message}; install nftables`
  if (result.end !== 'exited') return 'nft did not finish in time'
  if (result.code === 0) return undefined
  return `nft failed (${output.split('\n')[0]}); fleetd needs CAP_NET_ADMIN, which its current package grants, and a kernel with nft_socket`
}

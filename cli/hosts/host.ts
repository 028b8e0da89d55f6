import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Info } from '../../protocol/api/index.ts'
import { toFleetError } from '../../protocol/errors.ts'
import { type ApiClient, createClient } from '../connection/client.ts'
import { addressOf, nameOf, type SshTarget, startScript } from '../connection/ssh/index.ts'
import type { Context } from '../context.ts'
import { dependencyReporter } from './dependencies.ts'
import { LOCK_TIMEOUT_S, lockReporter } from './dpkg-lock.ts'
import { ENABLE_RESOLVER, INSTALL, RENAME, RUN_AS_ROOT, START } from './scripts.ts'
import { type EngineName, INSTALL_ENGINE, INSTALL_NETWORK_TOOLS, INSTALL_RESTIC, stepReporter } from './software.ts'
import { SURVEY, type System, systemOf } from './survey.ts'

/** A host that fleetctl is logged in to. All its operations share one SSH connection. */
export interface Host {
  readonly name: string
  readonly system: System
  readonly client: ApiClient
  /** Uploads and installs the package. `say` reports missing dependencies, and waits for dpkg's lock. */
  install(bytes: Buffer, say: (text: string) => void): Promise<void>
  installNetworkTools(say: (text: string) => void): Promise<void>
  installRestic(say: (text: string) => void): Promise<void>
  /** Does nothing if the host has either engine. By default, it installs the one that suits the distribution. */
  installEngine(engine: EngineName | undefined, say: (text: string) => void): Promise<void>
  /** Starts the daemon if it is not already running, and waits until it responds. */
  start(): Promise<Info>
  /** Restarts the daemon with another node name. */
  rename(name: string): Promise<Info>
  enableResolver(): Promise<void>
  close(): Promise<void>
}

/** The API timeout. It is long because a host is busy after installing, and a join tries every bootstrap address. */
const REQUEST_TIMEOUT_MS = 60_000
const START_TIMEOUT_MS = 30_000
const POLL_MS = 200

export async function logIn(target: SshTarget, { terminal: { env }, signal }: Context): Promise<Host> {
  // Fall back to /tmp for ssh's control socket, whose path must be short and have no characters that ssh expands.
  const dir = await mkdtemp(join(/^[\w/.-]{1,60}$/.test(tmpdir()) ? tmpdir() : '/tmp', 'fleetctl-'))
  const shared = (master: 'yes' | 'no'): string[] =>
    [`ControlMaster=${master}`, `ControlPath=${dir}/ssh`, 'ControlPersist=no'].flatMap(setting => ['-o', setting])
  const removeDir = (): Promise<void> => rm(dir, { recursive: true, force: true })
  try {
    const master = startScript(target, SURVEY, [], { env, signal, flags: shared('yes') })
    const system = systemOf(await master.ready())
    const ssh = { env, flags: shared('no') }
    const client = createClient({ endpoint: { address: addressOf(target) }, timeout: REQUEST_TIMEOUT_MS, signal, ssh })
    const run = async (
      script: string,
      args: readonly string[],
      input = Readable.from([]),
      readers: readonly ((line: string) => void)[] = [],
    ): Promise<void> => {
      const remote = startScript(target, RUN_AS_ROOT, [script, ...args], { ...ssh, signal })
      if (readers.length === 0) remote.stdout.resume()
      else
        createInterface(remote.stdout).on('line', line => {
          for (const read of readers) read(line)
        })
      // Ignore upload errors: the remote script detects truncated input and reports a more useful error.
      const [error] = await Promise.all([remote.ended, pipeline(input, remote.stdin).catch(() => undefined)])
      if (error !== undefined) throw error
    }
    const runInstaller = (
      script: string,
      say: (text: string) => void,
      args: string[],
      input?: Readable,
    ): Promise<void> =>
      run(script, [`${LOCK_TIMEOUT_S}`, system.manager, ...args], input, [
        lockReporter(say),
        dependencyReporter(say),
        stepReporter(say),
      ])
    return {
      name: nameOf(target),
      system,
      client,
      install: (bytes, say) =>
        runInstaller(INSTALL[system.format], say, [`${bytes.length}`, system.installed ?? ''], Readable.from([bytes])),
      installNetworkTools: say => runInstaller(INSTALL_NETWORK_TOOLS, say, []),
      installRestic: say => runInstaller(INSTALL_RESTIC, say, []),
      installEngine: (engine, say) => runInstaller(INSTALL_ENGINE, say, [engine ?? '']),
      start: () => run(START, []).then(() => untilAnswers(client, signal)),
      rename: name => run(RENAME, [name]).then(() => untilAnswers(client, signal)),
      enableResolver: () => run(ENABLE_RESOLVER, []),
      async close() {
        await client.close()
        await master.stop()
        await removeDir()
      },
    }
  } catch (error) {
    await removeDir()
    throw error
  }
}

async function untilAnswers(client: ApiClient, signal: AbortSignal): Promise<Info> {
  for (const until = Date.now() + START_TIMEOUT_MS; ; await sleep(POLL_MS, undefined, { signal })) {
    try {
      return await client.call('GET /v1/info')
    } catch (error) {
      if (toFleetError(error).detail.stopped !== true || Date.now() > until) throw error
    }
  }
}

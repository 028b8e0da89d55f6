import { writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { expect, onTestFinished } from 'vitest'
import { parse, stringify } from 'yaml'
import type { LedgerView, RolloutStatusView } from '../../../protocol/index.ts'
import { writeFiles } from '../../process/deploy/fleet.ts'
import { type Daemon, sandbox } from '../../support/daemons.ts'
import { getJson } from '../../support/http.ts'
import { createWorld, type Host } from '../../support/netns.ts'
import { votersBecome } from '../../support/voters.ts'
import { eventually } from '../../support/wait.ts'
import { addressOf, on } from '../support.ts'

const LAUNCHER = resolve(import.meta.dirname, '../../../dist/fleetd-launcher')

export const POLL = { timeout: 120_000, interval: 500 }

export interface Machine extends Daemon {
  readonly host: Host
}

export interface Release {
  /** A command to run as a health check, in addition to the HTTP check. */
  readonly check?: string
  readonly hooks?: object
  readonly rollout?: object
}

/**
 * Starts group `web` on one LAN for the current test. The group's app, `shop`, is a busybox httpd that responds with
 * the release's version.
 */
export async function lanFleet(count: number, flags: readonly string[] = [], { hasLauncher = false } = {}) {
  const world = createWorld()
  const lan = world.lan()
  const box = await sandbox()
  onTestFinished(async () => {
    await box.close()
    world.close()
  })
  /** The machines that have not been terminated. Commands run on the first machine in this list. */
  const live: Machine[] = []
  let added = 0

  async function add(): Promise<Machine> {
    const host = world.host(`n${added}`)
    host.plug(lan, 'eth0', [`${addressOf(added++)}/24`])
    const way =
      live[0] === undefined ? { init: true } : { join: [(await live[0].json<{ token: string }>('invite')).token] }
    const within = [...host.within, ...(hasLauncher ? [LAUNCHER, join(box.dir, host.name, 'layers/agent')] : [])]
    live.push({
      ...(await box.start({ ...on(host), within, group: 'web', flags: ['--profile', 'lan', ...flags], ...way })),
      host,
    })
    return live.at(-1)!
  }
  while (added < count) await add()
  await votersBecome(live[0]!, Math.min(5, count - 1 + (count % 2)))

  const ledger = (): Promise<LedgerView> => getJson(live[0]!, '/v1/ledger/web')
  return {
    box,
    live,
    add,
    ledger,
    status: (): Promise<RolloutStatusView> => getJson(live[0]!, '/v1/rollouts/web'),
    /** Writes a release, and returns the arguments that deploy it. */
    release(version: string, { check = 'true', hooks, rollout }: Release = {}): string[] {
      const run = {
        command: ['busybox', 'httpd', '-f', '-p', '8080'],
        checks: [{ http: 'http://127.0.0.1:8080/version' }, { exec: check }].map(each => ({
          ...each,
          interval: '500ms',
        })),
        hooks,
        services: { shop: { port: 8080, drain: '10ms' } },
      }
      const pace = { maxUnavailable: 1, minHealthy: '1s', deadline: '60s', ...rollout }
      const directory = writeFiles(join(box.dir, 'releases', version), {
        'src/version': version,
        'deploy.yaml': stringify({ name: 'shop', group: 'web', source: 'src', run, rollout: pace }),
      })
      return ['deploy', directory, '--version', version]
    },
    async reclaimAfter(time: string): Promise<void> {
      const policy = parse((await live[0]!.ctl('policy', 'show', '--yaml')).stdout)
      const file = join(box.dir, 'policy.yaml')
      writeFileSync(file, stringify({ ...policy, groups: { ...policy.groups, web: { reclaimAfter: time } } }))
      expect(await live[0]!.ctl('policy', 'apply', file)).toMatchObject({ code: 0 })
    },
    terminate(machine: Machine): void {
      live.splice(live.indexOf(machine), 1)
      machine.host.cable('eth0', 'down')
      machine.kill('SIGKILL')
    },
    /** Waits until any machine serves `version`, and moves that machine to the end of `live`. */
    async firstOn(version: string): Promise<Machine> {
      const machine = await eventually(
        `a host to serve ${version}`,
        () => live.find(each => served(each) === version),
        {
          seconds: 120,
          everyMs: 200,
        },
      )
      live.push(...live.splice(live.indexOf(machine), 1))
      return machine
    },
    allServe: (version: string): Promise<void> =>
      expect.poll(() => [...new Set(live.map(served))], POLL).toEqual([version]),
  }
}

export const served = ({ host }: Machine): string => host.run('sh', '-c', 'curl -sm 5 127.0.0.1:8080/version || true')

/** Finds the first `fleetctl WORDS ...` command suggested in `output`, runs it verbatim and expects success. */
export async function runPrinted(daemon: Daemon, output: string, words: string): Promise<void> {
  const [, command] = output.match(new RegExp(`fleetctl (${words} [^);\\n]*)`)) ?? []
  expect(command, output).toBeDefined()
  const args = [...command!.matchAll(/"([^"]*)"|\S+/g)].map(([word, quoted]) => quoted ?? word)
  expect(await daemon.ctl(...args)).toMatchObject({ code: 0 })
}

import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { deploy, expectExit, PATIENT } from '../../process/deploy/fleet.ts'
import { type CtlResult, type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { lacks } from '../../support/needs.ts'
import { createWorld, type Host, NAMESPACES, type World } from '../../support/netns.ts'
import { votersBecome } from '../../support/voters.ts'
import { eventually } from '../../support/wait.ts'
import { addressOf, allSee, allSeeAlive, hostsOn, on, passed } from '../support.ts'

/** Allows two unavailable hosts, because a failed host already counts as one. */
const ROLLOUT = { ...PATIENT, maxUnavailable: 2 }
const COMMAND = 'echo $VERSION $TOKEN > $FLEET_DATA/index.html; exec busybox httpd -f -p 8080 -h $FLEET_DATA'

describe.skipIf(lacks(...NAMESPACES, 'busybox'))(
  'deploy and rollback with unreachable hosts',
  { timeout: 480_000 },
  () => {
    let world: World
    let box: Sandbox
    let hosts: Host[]
    let daemons: Daemon[]
    beforeEach(async () => {
      world = createWorld()
      box = await sandbox()
      hosts = hostsOn(world, world.lan(), 4)
    })
    afterEach(async () => {
      await box?.close()
      world?.close()
    })

    /** Starts four hosts that run v1. The last host has the node class `lastClass`. */
    async function startFleet(lastClass: string): Promise<void> {
      const first = await box.start({ ...on(hosts[0]!), group: 'web', init: true })
      const { token } = await first.json<{ token: string }>('invite', '--group', 'web')
      daemons = [first]
      for (const host of hosts.slice(1))
        daemons.push(await box.start({ ...on(host), join: [token], class: host === hosts[3] ? lastClass : 'cloud' }))
      await allSeeAlive(daemons)
      await votersBecome(first, 3)
      await release('v1')
    }

    async function accepted(command: Promise<CtlResult>): Promise<string> {
      const result = await command
      expectExit(result, 0)
      return result.stdout + result.stderr
    }

    async function release(version: string, secret?: string): Promise<string> {
      if (secret !== undefined) {
        const file = join(box.dir, 'token')
        writeFileSync(file, secret)
        await accepted(daemons[0]!.ctl('secret', 'set', 'TOKEN', '--from-file', file))
      }
      const run = { command: COMMAND, env: { VERSION: version }, secrets: secret === undefined ? [] : ['TOKEN'] }
      return accepted(
        deploy(daemons[0]!, join(box.dir, 'shop'), { name: 'shop', run, rollout: ROLLOUT }, '--version', version),
      )
    }

    const rollBack = (): Promise<string> => accepted(daemons[0]!.ctl('rollback', 'shop'))

    const allServe = (text: string): Promise<boolean> =>
      eventually(
        `every host to serve ${text}`,
        () =>
          hosts.every(host => host.run('busybox', 'wget', '-Yoff', '-qO-', 'http://127.0.0.1:8080/').trim() === text),
        { seconds: 120, everyMs: 500 },
      )

    /**
     * Waits until no permit is held, and then disconnects the device. A device cut off mid-update would keep its
     * permit.
     */
    async function goOutOfRange(): Promise<void> {
      const isIdle = async () =>
        (await daemons[0]!.json<{ permits: unknown[] }>('ledger', 'show', 'web')).permits.length === 0
      await eventually('every permit to be released', isIdle, { seconds: 120, everyMs: 500 })
      await allSeeAlive(daemons)
      hosts[3]!.cable('eth0', 'down')
    }

    test('reports a device that has just gone offline, and updates it when it returns', async () => {
      await startFleet('intermittent')
      for (const [command, served] of [
        [() => release('v2'), 'v2'],
        [() => release('v3', 'password'), 'v3 password'],
        [rollBack, 'v2'],
      ] as const) {
        await goOutOfRange()
        expect(await command()).toMatch(/n3: .*catches up/)
        hosts[3]!.cable('eth0', 'up')
        await allServe(served)
      }

      await goOutOfRange()
      await accepted(daemons[0]!.ctl('undeploy', 'shop'))
      hosts[3]!.cable('eth0', 'up')
      await eventually('the device to stop the app', () => !hosts[3]!.run('ss', '-ltn').includes(':8080 '), {
        seconds: 120,
        everyMs: 500,
      })
    })

    test('skips a device that goes offline after the preflight check', async () => {
      await startFleet('intermittent')
      const gate = join(box.dir, 'gate')
      const run = { command: COMMAND, env: { VERSION: 'v2' }, hooks: { ready: `test -e ${gate} || exit 75` } }
      await accepted(deploy(daemons[0]!, join(box.dir, 'shop'), { name: 'shop', run }))
      const rollback = daemons[0]!.ctl('rollback', 'shop')
      await rollback.prints('on 4 hosts')
      hosts[3]!.cable('eth0', 'down')
      writeFileSync(gate, '')
      expect(await accepted(rollback)).toContain('1 passed over')
      hosts[3]!.cable('eth0', 'up')
      await allServe('v1')
    })

    test('updates a device that comes back online even though its old TCP connections are dead', async () => {
      await startFleet('intermittent')
      await goOutOfRange()
      const outage = passed(15)
      await release('v2')
      await outage
      // Drop all packets of the old connections. This mimics the end of a long outage, when TCP has backed off and
      // retransmits only every two minutes.
      const ports = hosts[3]!.run('ss', '-tnH', 'state', 'established').matchAll(/10\.77\.0\.\d+:(\d+)/g)
      for (const port of new Set([...ports].map(([, each]) => each).filter(each => each !== '7946')))
        for (const end of ['sport', 'dport']) hosts[3]!.drop(`iifname eth0 tcp ${end} ${port}`)
      hosts[3]!.cable('eth0', 'up')
      await allServe('v2')
    })

    test('reaches a live host through peers when the direct path is blocked', async () => {
      await startFleet('cloud')
      hosts[0]!.deafTo(addressOf(3))
      hosts[3]!.deafTo(addressOf(0))
      expect(await release('v2')).toMatch(/n3: .*catches up/)
      await allServe('v2')
      await release('v3', 'password')
      await allServe('v3 password')
      await rollBack()
      await allServe('v2')
    })

    test('the host count printed by deploy and rollback excludes failed hosts', async () => {
      await startFleet('cloud')
      hosts[3]!.cable('eth0', 'down')
      await allSee(daemons.slice(0, 3), { n0: 'alive', n1: 'alive', n2: 'alive', n3: 'failed' })
      expect(await release('v2')).toContain('deploying shop:v2 to 3 hosts')
      await release('v3')
      expect(await rollBack()).toContain('rolling back to shop:v2 on 3 hosts')
      hosts[3]!.cable('eth0', 'up')
      await allServe('v2')
    })
  },
)

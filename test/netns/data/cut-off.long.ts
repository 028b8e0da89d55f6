import { chmodSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { dataOf, deployScript, holdersOfNewest, RARELY, succeeds, takeSnapshot } from '../../process/data/support.ts'
import { expectExit } from '../../process/deploy/fleet.ts'
import { SOON } from '../../process/placement/support.ts'
import { sandbox } from '../../support/daemons.ts'
import { lacks } from '../../support/needs.ts'
import { createWorld, NAMESPACES } from '../../support/netns.ts'
import { allSeeAlive, fleetOn, hostsOn } from '../support.ts'

const linesOf = (path: string): string[] => readFileSync(path, 'utf8').trim().split('\n')

test.skipIf(lacks(...NAMESPACES, 'restic'))(
  'a host that is cut off stops writing before its app starts elsewhere, and reports its newer data when it returns',
  async () => {
    const world = createWorld()
    const box = await sandbox()
    onTestFinished(async () => {
      await box.close()
      world.close()
    })
    const hosts = hostsOn(world, world.lan(), 3)
    const daemons = await fleetOn(box, hosts, { group: 'web' })
    const office = daemons[0]!
    // Every host appends to the same trace, which therefore has the order of all writes.
    const trace = join(box.dir, 'trace')
    writeFileSync(trace, '')
    chmodSync(trace, 0o666)
    const script = `while sleep 0.1; do echo "$FLEET_NODE_NAME $(date +%s%N)" | tee -a journal >> ${trace}; done`
    const writers = () => linesOf(trace).map(line => line.split(' ')[0]!)
    const turns = () => writers().filter((name, at, all) => name !== all[at - 1])
    const placement = { replicas: 1, hosts: ['n1', 'n2'], failover: '20s' }
    expectExit(await deployScript(box, office, 'notes', script, { placement, data: RARELY }), 0)
    const [from, to] = turns()[0] === 'n1' ? [1, 2] : [2, 1]
    const inSnapshot = linesOf(trace)
    await takeSnapshot(office, 'notes')
    await expect.poll(() => holdersOfNewest(office, 'notes'), SOON).toHaveLength(3)

    hosts[from]!.cable('eth0', 'down')
    await expect.poll(turns, { ...SOON, timeout: 120_000 }).toEqual([`n${from}`, `n${to}`])
    expect(linesOf(dataOf(daemons[to]!, 'notes', 'journal'))).toEqual(expect.arrayContaining(inSnapshot))

    hosts[from]!.cable('eth0', 'up')
    await allSeeAlive(daemons, 120)
    const list = () => succeeds(office, 'data', 'list', 'notes')
    await expect.poll(list, SOON).toContain(`notes has failed over from n${from}`)
    const kept = /keeps its newer data in (\S+)/.exec(await list())![1]
    const ofOldHost = linesOf(trace).filter(line => line.startsWith(`n${from} `))
    expect(linesOf(`${kept}/apps/notes/journal`)).toEqual(expect.arrayContaining(ofOldHost))
    expect(turns()).toEqual([`n${from}`, `n${to}`])
  },
  600_000,
)

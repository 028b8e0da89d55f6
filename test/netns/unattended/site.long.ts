import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { seededRandom } from '../../../protocol/index.ts'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { lacks } from '../../support/needs.ts'
import { createWorld, NAMESPACES, type World } from '../../support/netns.ts'
import { addHost, terminate, votersBecome } from '../../support/voters.ts'
import { eventually } from '../../support/wait.ts'
import { allSee, allSeeAlive, on } from '../support.ts'
import { allServe, deploy } from './site-app.ts'

let box: Sandbox
let world: World
beforeEach(async () => {
  box = await sandbox()
  world = createWorld()
})
afterEach(async () => {
  await box.close()
  world.close()
})

const OPTIONS = { mdns: true, flags: ['--profile', 'lan'] }

/** Creates two LANs of three hosts each, and a router between them. */
function twoLans() {
  const router = world.host('router')
  router.run('sh', '-c', 'echo 1 >/proc/sys/net/ipv4/ip_forward')
  const lanOf = (name: string, subnet: string) => {
    const lan = world.lan()
    router.plug(lan, `to-${name}`, [`${subnet}.254/24`])
    return [1, 2, 3].map(at => {
      const host = world.host(`${name}${at}`)
      host.plug(lan, 'eth0', [`${subnet}.${at}/24`])
      host.run('ip', 'route', 'add', 'default', 'via', `${subnet}.254`)
      return host
    })
  }
  return { router, hqHosts: lanOf('hq', '10.77.1'), siteHosts: lanOf('site', '10.77.2') }
}

const seesOnly = (side: readonly Daemon[], others: readonly Daemon[]): Promise<void> =>
  allSee(
    side,
    Object.fromEntries([...side.map(({ name }) => [name, 'alive']), ...others.map(({ name }) => [name, 'failed'])]),
    120,
  )

describe.skipIf(lacks(...NAMESPACES, 'curl'))('a site with its own group', () => {
  test('a remote site can deploy during a partition, and survives a power cut that changes its addresses', async () => {
    const { router, hqHosts, siteHosts } = twoLans()
    const hq = await box.fleet(3, at => ({ ...on(hqHosts[at]!), ...OPTIONS, group: 'hq' }))
    const join = (at: number) => addHost(box, hq[0]!, { ...on(siteHosts[at]!), ...OPTIONS, group: 'site' })
    const site = [await join(0), await join(1)]
    await votersBecome(site[0]!, 5, 'site')
    site.push(await join(2))
    await votersBecome(site[0]!, site, 'site')
    await votersBecome(hq[0]!, hq, 'hq')

    router.cable('to-site', 'down')
    await seesOnly(site, hq)
    await seesOnly(hq, site)
    await Promise.all([deploy(box, hq[1]!, 'hq', 'v1'), deploy(box, site[2]!, 'site', 'v1')])
    for (const command of [['status'], ['doctor'], ['rollout', 'status', '--group', 'hq']]) {
      const { stdout, stderr } = await site[0]!.ctl(...command)
      expect(stdout + stderr).toContain('this host may be on the minority side of a network partition')
      expect(stdout + stderr).not.toContain('ledger recover')
    }

    for (const pid of siteHosts.flatMap(host => host.pids())) process.kill(pid, 'SIGKILL')
    await Promise.all(site.map(daemon => daemon.exited()))
    for (const host of siteHosts) host.run('ip', 'addr', 'flush', 'dev', 'eth0')
    const order = seededRandom(Date.now() % 2 ** 31).shuffle([0, 1, 2])
    console.info(`the site's hosts return in the order ${order}`)
    for (const at of order) {
      siteHosts[at]!.run('ip', 'addr', 'add', `10.77.2.${101 + at}/24`, 'dev', 'eth0')
      siteHosts[at]!.run('ip', 'route', 'add', 'default', 'via', '10.77.2.254')
      site[at] = await site[at]!.restart({ join: [] })
    }
    await allServe([...hqHosts, ...siteHosts], 'v1')
    await votersBecome(site[0]!, site, 'site')

    router.cable('to-site', 'up')
    await allSeeAlive([...hq, ...site], 180)
    for (const daemon of [hq[0]!, site[0]!]) {
      let output = ''
      const passes = async () => {
        const { code, stdout } = await daemon.ctl('doctor')
        output = stdout
        return code === 0
      }
      await eventually(`doctor to pass on ${daemon.name}`, passes, { seconds: 120, everyMs: 2_000, seen: () => output })
    }
  }, 900_000)

  test('status suggests ledger recover for another group once its lost voter is marked as left', async () => {
    const { hqHosts, siteHosts } = twoLans()
    const hq = await box.start({ ...on(hqHosts[0]!), init: true, group: 'hq' })
    const site = await addHost(box, hq, { ...on(siteHosts[0]!), group: 'site' })
    await votersBecome(site, [hq], 'hq')
    await terminate(hq)
    await seesOnly([site], [hq])
    const status = async () => (await site.ctl('status', '--group', 'hq')).stdout
    expect(await status()).toMatch(/fleetctl force-leave NAME.*\n {2}fleetctl members --status failed/)
    expect((await site.ctl('members', '--status', 'failed')).stdout).toContain('hq1')
    await site.json('force-leave', 'hq1')
    expect(await status()).toContain('fleetctl ledger recover hq --lost hq1')
  })
})

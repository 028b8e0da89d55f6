import { expect, onTestFinished, test } from 'vitest'
import { openDataDir } from '../../../daemon/base/state/data-dir.ts'
import { type Address, generateKeyPair, nodeIdOf } from '../../../protocol/index.ts'
import { type Daemon, sandbox } from '../../support/daemons.ts'
import { deployOf, POLL, running } from '../apps/support.ts'
import { expectExit } from '../deploy/fleet.ts'

/** Restarts a daemon with 300 fake stored peers, which exceeds the 256-peer threshold for large-fleet scheduling. */
async function restartWithManyPeers(daemon: Daemon) {
  daemon.kill('SIGKILL')
  await daemon.exited()
  const dataDir = await openDataDir(daemon.dir)
  const absent = Array.from({ length: 300 }, () => [nodeIdOf(generateKeyPair().publicKey), [] as Address[]] as const)
  await dataDir.peers.save([...(await dataDir.peers.load()), ...absent])
  await dataDir.close()
  return daemon.restart()
}

test('deploying an app and leaving the fleet both work with the settings for large fleets', async () => {
  const box = await sandbox()
  onTestFinished(() => box.close())
  const hosts: Daemon[] = []
  for (const daemon of await box.fleet(3, () => ({ group: 'web' }))) hosts.push(await restartWithManyPeers(daemon))
  const members = async (status: string) => (await hosts[0]!.json('members', '--status', status)).members
  await expect.poll(() => members('alive'), POLL).toHaveLength(3)

  expectExit(await hosts[0]!.ctl(...deployOf(box, 'shop', 'v1')), 0)
  expect(running(hosts, 'shop')).toEqual(['v1', 'v1', 'v1'])

  expectExit(await hosts[2]!.ctl('leave'), 0)
  await expect.poll(() => members('left'), POLL).toMatchObject([{ name: hosts[2]!.name }])
})

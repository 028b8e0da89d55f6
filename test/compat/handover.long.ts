import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { sandbox } from '../support/daemons.ts'
import { addHost, votersBecome } from '../support/voters.ts'
import { BUILD_TIMEOUT_MS, buildRelease, V0_1, V0_2 } from './old-build.ts'

beforeAll(async () => void (await Promise.all([V0_1, V0_2].map(buildRelease))), BUILD_TIMEOUT_MS)

test.each([
  ['0.1', V0_1],
  ['0.2', V0_2],
])("fleetd %s can form a new group after the fleet's first node leaves", async (_, { fleetd: program }) => {
  const box = await sandbox()
  onTestFinished(() => box.close())
  const founder = await box.start({ name: 'n0', init: true, group: 'web' })
  const heir = await addHost(box, founder, { name: 'n1' })
  await votersBecome(heir, [founder])
  await founder.json('leave')
  await founder.exited()

  const old = await Promise.all(['n2', 'n3'].map(name => addHost(box, heir, { name, group: 'db', program })))
  await votersBecome(old[0]!, [heir, ...old], 'db')
  await expect(founder.restart({ program, init: false })).rejects.toThrow('written by a newer fleetd')
})

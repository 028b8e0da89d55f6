import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { openDataDir } from '../../daemon/base/state/index.ts'
import { createAcceptedOffers } from '../../daemon/ledger/reconfiguration/accepted-offers.ts'
import { type LedgerView, millis } from '../../protocol/index.ts'
import { sandbox } from '../support/daemons.ts'
import { addHost, terminate, votersBecome } from '../support/voters.ts'
import { BUILD_TIMEOUT_MS, buildRelease, RELEASES } from './old-build.ts'

beforeAll(async () => void (await Promise.all(RELEASES.map(buildRelease))), BUILD_TIMEOUT_MS)

test.each(RELEASES)(
  'voters on fleetd $version start a new ledger epoch when a host leaves after agreeing to become a voter',
  async ({ fleetd: program }) => {
    const box = await sandbox()
    onTestFinished(() => box.close())
    const founder = await box.start({ name: 'n0', init: true, group: 'web' })
    const old = await Promise.all(['n1', 'n2'].map(name => addHost(box, founder, { name, program })))
    await votersBecome(founder, 3)
    const { epoch } = await founder.json<LedgerView>('ledger', 'show', 'web')

    const stopped = await addHost(box, founder, { name: 'n3' })
    await votersBecome(stopped, [founder, ...old])
    await terminate(stopped)
    const dataDir = await openDataDir(stopped.dir)
    await createAcceptedOffers(dataDir).add('web', epoch, millis(0))
    await dataDir.close()

    const member = await stopped.restart()
    await votersBecome(member, 3)
    expect(await member.ctl('leave')).toMatchObject({ code: 0, stdout: expect.not.stringContaining('warning') })
    await terminate(founder)
    await votersBecome(old[0]!, 3)
    expect(await old[0]!.json('ledger', 'show', 'web')).toMatchObject({ epoch: epoch + 1 })
  },
)

import { expect, test } from 'vitest'
import { rolloutHosts } from '../../../../daemon/rollout/apps/rollout-hosts.ts'
import { group } from '../../../rollout/ledger/group.ts'

test.each([
  ['fetching', 0.4],
  ['running', undefined],
])(
  "shows a host's download progress only while the host reports that it is fetching (layer state: %s)",
  async (state, fetched) => {
    const ledger = group().start('v1')
    const member = {
      status: 'alive',
      features: ['releases', 'deltas'],
      layers: [{ layer: 'app', state, progress: 0.4 }],
    }
    const read = async () => ({ plan: ledger.plan().id, progress: { steps: [{ stage: 'fetching' }] } })
    const lookup = { peers: { progress: { read } }, find: () => member, now: () => 0 }
    const [host] = await rolloutHosts(ledger.app(), ledger.plan(), lookup as never, new AbortController().signal)
    expect(host!.fetched).toBe(fetched)
  },
)

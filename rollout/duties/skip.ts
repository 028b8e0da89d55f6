import { skippable } from '../ledger/rules/departures.ts'
import type { Duty, Finding } from './duty.ts'
import { createPresence } from './presence.ts'
import { activeRollouts } from './progress.ts'
import { isVoter } from './voters.ts'

/** Makes a rollout stop waiting for hosts that are gone. */
export const skip: Duty = {
  name: 'skip',
  pacing: { takesTurns: false, timeoutMs: 5_000, retryMs: 5_000 },
  applies: isVoter,
  start({ members }) {
    const presence = createPresence(members)
    return {
      // No timer is needed, because a value arrives every few seconds during a rollout. A local one waits for no host.
      observe: view => activeRollouts(view).some(({ app }) => !app.local),
      look: view =>
        activeRollouts(view).flatMap(({ app, plan }): Finding[] => {
          const { generation, version } = app
          const nodes = app.waitsFor ? [] : skippable(app, plan).filter(presence(plan, view.now).isGone)
          const action = { type: 'skip', nodes, generation, now: view.now.wall } as const
          return nodes.length === 0 ? [] : [{ type: 'due', key: `${generation} ${version}`, action }]
        }),
    }
  },
}

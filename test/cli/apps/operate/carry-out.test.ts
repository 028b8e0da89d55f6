import { expect, test } from 'vitest'
import { type AppCommand, carryOut } from '../../../../cli/apps/operate/carry-out.ts'
import type { Context } from '../../../../cli/context.ts'
import type { RolloutStartOptions } from '../../../../cli/rollouts/start.ts'

const TIMES = { minHealthy: 1_000, deadline: 9_000 }

/** Returns the plan options for a command for an app that was deployed with `coordination`, and any warning. */
async function optionsFor(coordination: 'local' | undefined, flags: AppCommand['flags'] = {}, key = 'operator') {
  let warned = ''
  let pace: RolloutStartOptions | undefined
  const stderr = { write: (text: string) => (warned += text) }
  const command = {
    app: { app: 'nav', hosts: [{ reachable: false }], pace: { maxUnavailable: 1, ...TIMES, coordination } },
    signer: { authority: { policy: { operators: ['operator'] } }, key: { publicKey: key } },
    flags,
    hosts: [{ intermittent: true }],
  }
  await carryOut({ terminal: { stderr } } as unknown as Context, command as never, async options => {
    pace = options
    return 0
  })
  return { pace, warned }
}

test('a restart, rollback or undeploy uses the coordination of the last deploy', async () => {
  expect(await optionsFor('local')).toEqual({ pace: { coordination: 'local', ...TIMES }, warned: '' })
  expect(await optionsFor(undefined)).toEqual({ pace: { maxUnavailable: 1, ...TIMES }, warned: '' })
})

test.each([
  ['--max-unavailable', { maxUnavailable: 1 }, 'operator'],
  ['a deployer key', {}, 'deployer'],
])('with %s, devices take turns, and a warning says so', async (cause, flags, key) => {
  expect(await optionsFor('local', flags, key)).toEqual({
    pace: { maxUnavailable: 1, ...TIMES },
    warned: expect.stringContaining(`with ${cause}, the hosts of nav take turns`),
  })
})

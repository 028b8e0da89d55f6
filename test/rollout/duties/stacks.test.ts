import { expect, test } from 'vitest'
import { skip } from '../../../rollout/duties/skip.ts'
import { STARTED_WAIT_MS, stacks } from '../../../rollout/duties/stacks.ts'
import { NODES } from '../ledger/fixtures.ts'
import { shop } from '../ledger/stack.ts'
import { TestVoter } from './voter.ts'

type Stack = ReturnType<typeof shop>

/** Returns the services that a voter sends back now. */
function goingBack(stack: Stack): string[] {
  const { asked } = new TestVoter([stacks]).observe(stack.ledger.value)
  const { first, steps } = stack.deploy()
  return asked.flatMap(action => (action.type === 'stack-step' ? steps[action.generation - first]!.app : []))
}

test('a step begins when an app that only has to start has had its permit for a while', () => {
  const stack = shop().start({ db: {}, web: { started: [0] } })
  const voter = new TestVoter([stacks]).observe(stack.ledger.value).wait(10 * STARTED_WAIT_MS)
  voter.observe(stack.grant('db').ledger.value).wait(STARTED_WAIT_MS - 1)
  expect(voter.observe(stack.ledger.value).asked).toEqual([])
  expect(voter.wait(1).asked).toMatchObject([{ type: 'stack-step', generation: 2, move: 'begin' }])
})

test('a finished step goes back after what it depends on, unless that is paused', () => {
  const stack = shop(['db', 'api', 'web']).start({ db: {}, api: { healthy: [0] }, web: {}, worker: { healthy: [2] } })
  stack.update('db').update('api').update('web', 'rolledback')
  expect(goingBack(stack)).toEqual(['shop-db', 'shop-worker'])
  expect(goingBack(stack.move('revert', 'db').move('revert', 'worker'))).toEqual([])
  expect(goingBack(stack.order('pause', 'db'))).toEqual(['shop-api'])
})

test('an app that the deploy added stops at once, since the one that it replaced may need its port', () => {
  const stack = shop(['old']).start({ old: { version: 'old:undeployed' }, new: { healthy: [0] }, web: {} })
  stack.update('old').update('new').update('web', 'rolledback')
  expect(goingBack(stack)).toEqual(['shop-old', 'shop-new'])
})

test('a host that is no voter moves no step', () => {
  const { ledger } = shop().start({ db: {}, web: {} }).update('web', 'rolledback')
  expect(new TestVoter([stacks], { self: NODES[5]! }).observe(ledger.value).wait(60_000).asked).toEqual([])
})

test('a waiting step skips no host', () => {
  const stack = shop(['web']).start({ db: {}, web: { healthy: [0], version: 'web:v1', roster: [NODES[4]!] } })
  const voter = new TestVoter([skip]).list(NODES[4]!, { status: 'left' })
  expect(voter.observe(stack.ledger.value).asked).toEqual([])
  expect(voter.observe(stack.update('db').ledger.value).asked).toMatchObject([{ type: 'skip' }])
})

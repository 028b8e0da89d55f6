import { afterEach, beforeEach, expect, test } from 'vitest'
import { lostVoters, surveyVoters } from '../../../../daemon/ledger/reconfiguration/survey.ts'
import { decodeResponse, encodeFailure } from '../../../../daemon/network/rpc/messages.ts'
import { FleetError } from '../../../../protocol/index.ts'
import { decodeReply, draftRecovery, genesis } from '../../../../rollout/index.ts'
import { soon } from '../../network/support.ts'
import { diskWith, ids, ledgerPeers, now, type Peer } from '../peers.ts'

const first = genesis('web', [ids[0]!])

let peers: ReturnType<typeof ledgerPeers>
beforeEach(() => {
  peers = ledgerPeers()
})
afterEach(() => peers.stop())

async function surveyOf(message: string, detail = {}) {
  const failure = encodeFailure(new FleetError('unavailable', message, { detail }))
  const ask = async () => decodeReply(decodeResponse(failure))
  const survey = await surveyVoters(first, { ask, isKnownEra: () => true }, soon())
  return { lost: lostVoters(survey), hasLostState: survey.hasLostState }
}

test.each([
  ['lost-state', 'reworded', true],
  ['disputed-recovery', 'it has lost its ledger state', false],
  ['a-newer-cause', 'reworded', false],
])('does not count a voter as lost if it abstains with code %s', async (abstains, text, hasLostState) => {
  expect(await surveyOf(text, { abstains })).toEqual({ lost: [], hasLostState })
})

test.each([
  ['it has lost its ledger state, and is the only voter', true],
  ['its ledger state is older than one that other members have, and is the only voter', true],
  ['it disputes the last recovery, which would repeat tokens or generations; recover again on that host', false],
])('does not count a voter on fleetd 0.2 as lost when it replies "%s"', async (text, hasLostState) => {
  expect(await surveyOf(text)).toEqual({ lost: [], hasLostState })
})

test('counts an unreachable voter as lost', async () => {
  expect(await surveyOf('connection refused')).toEqual({ lost: [ids[0]], hasLostState: false })
})

const expectAbstention = ({ groups }: Peer, abstains: string, phrase: string) =>
  expect(groups.of('web').voter.answer({ type: 'read', group: 'web', epoch: 1 })).rejects.toMatchObject({
    code: 'unavailable',
    detail: { abstains },
    message: expect.stringContaining(phrase),
  })

test('a voter with a corrupt file abstains with an error code and text that fleetd 0.2 recognizes', async () => {
  const voter = await peers.start(0, new Map([['ledger/web', Uint8Array.of(1)]]))
  await expectAbstention(voter, 'lost-state', 'it has lost its ledger state')
})

test('a voter with a stale file abstains with an error code and text that fleetd 0.2 recognizes', async () => {
  const voter = await peers.start(0, diskWith(first))
  voter.view.update({ ...first, version: 5 })
  await expectAbstention(voter, 'lost-state', 'its ledger state is older')
})

test('a voter that disputes a recovery abstains with an error code and text that fleetd 0.2 recognizes', async () => {
  const voter = await peers.start(0)
  const recovery = draftRecovery(first, {
    voters: [voter.id],
    lost: [],
    members: [],
    planned: 0,
    now: now(),
    chance: 0,
  })
  voter.view.acceptRecovery(recovery, { isNew: true, findDefect: () => 'omits a member' })
  await expectAbstention(voter, 'disputed-recovery', 'it disputes the last recovery')
})

import { describe, expect, it } from 'vitest'
import {
  claimLaunch,
  type Digest,
  formatLaunchToken,
  generateKeyPair,
  LAUNCH,
  type Launch,
  type NodeId,
  openRecord,
  parseLaunchToken,
  sign,
} from '../../../protocol/index.ts'
import { fleet, NOW, node, refusal, signedRecord, thrown } from '../fleet.ts'

const home = fleet()
const [old, fresh, stranger] = [node(home), node(home), node(home)]
const image = 'a'.repeat(64) as Digest
const key = generateKeyPair()
const asked = (by = old, change: Partial<Launch> = {}) => {
  const body = {
    node: old.id,
    key: key.publicKey,
    host: 'web-1-0a1b2c',
    layer: 'host',
    image,
    previous: null,
    seat: old.id,
  }
  return sign(LAUNCH, home.authority.fleet, NOW, { ...body, ...change }, [by.key])
}
const replaces = (launch = asked(), claimant: NodeId = fresh.id, claimed = old.id, signer = key) => ({
  replaces: { node: claimed, host: 'web-1-0a1b2c', claim: claimLaunch({ launch, key: signer }, claimant, NOW).bytes },
})
const says = (who: typeof fresh, claim: ReturnType<typeof replaces>) => () =>
  openRecord(home.authority, signedRecord(home, who, claim), NOW)

describe("a new host's claim to replace another", () => {
  it("accepts a replacement host that proves it was launched at the old host's request", () => {
    expect(says(fresh, replaces())().body.replaces).toMatchObject({ node: old.id, host: 'web-1-0a1b2c' })
  })

  it.each([
    ['replayed from another host', says(stranger, replaces())],
    ['to replace a node that requested no launch', says(fresh, replaces(asked(), fresh.id, stranger.id))],
    ['whose launch request another node signed', says(fresh, replaces(asked(stranger)))],
    ['signed with the wrong launch key', says(fresh, replaces(asked(), fresh.id, old.id, generateKeyPair()))],
    ['from a host whose name differs from the requested name', says(fresh, replaces(asked(old, { host: 'web-2' })))],
  ])('rejects a host replacement request %s', (_, claim) => {
    expect(thrown(claim)).toEqual(refusal('unauthorized'))
  })

  it('round-trips a launch token and rejects a corrupt token', () => {
    const launch = asked()
    const text = formatLaunchToken({ launch, key })
    expect(parseLaunchToken(text).launch.body).toEqual(launch.body)
    for (const damaged of ['', 'launch1.', text.slice(0, -9), text.slice(1), text.replace(/.{8}$/, 'AAAAAAAA')])
      expect(
        thrown(() => parseLaunchToken(damaged)),
        damaged.slice(0, 20),
      ).toEqual(refusal('bad-input', /FLEET_REPLACES/))
  })
})

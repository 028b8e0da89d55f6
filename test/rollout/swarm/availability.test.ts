import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { type Bitfield, createAvailability } from '../../../rollout/swarm/availability.ts'

const CHUNKS = 11

test('incremental chunk counts match a full recount as peers join, leave, gain and lose chunks', async () => {
  const act = fc.record({
    what: fc.constantFrom('join', 'leave', 'gained', 'lost'),
    /**
     * The peer's chunk bitmap. Full bitmaps are generated often, because counting errors are most likely when a peer
     * switches between having all chunks and having only some.
     */
    bits: fc.oneof(fc.constant([0xff, 0xff]), fc.constant([0xff, 0x03]), fc.tuple(fc.nat(255), fc.nat(255))),
    near: fc.boolean(),
    peer: fc.nat(),
    index: fc.integer({ min: -1, max: CHUNKS }),
  })
  await fc.assert(
    fc.property(fc.array(act, { maxLength: 60 }), acts => {
      const availability = createAvailability(CHUNKS)
      const peers: Bitfield[] = []
      for (const { what, bits, near, peer: at, index } of acts) {
        const peer = peers[at % Math.max(1, peers.length)]
        if (what === 'join') peers.push(availability.join(Uint8Array.from(bits), near))
        else if (peer === undefined) continue
        else if (what === 'leave') {
          availability.leave(peer)
          peers.splice(peers.indexOf(peer), 1)
        } else availability[what](peer, index)

        const held = (by: (peer: Bitfield) => boolean): number[] =>
          Array.from(
            { length: CHUNKS },
            (_, chunk) => peers.filter(each => by(each) && availability.holds(each, chunk)).length,
          )
        expect([...availability.all]).toEqual(held(() => true))
        expect([...availability.among]).toEqual(held(each => !availability.complete(each)))
        expect([...availability.near]).toEqual(held(each => each.near))
      }
    }),
  )
})

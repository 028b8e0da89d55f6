import { decode, encode } from 'dns-packet'
import type { MemberSnapshot } from '../../../../membership/index.ts'
import type { Address, NodeId } from '../../../../protocol/index.ts'
import { member } from '../../host/handlers/support.ts'

export const WEB = { name: 'web', port: 8080, protocol: 'tcp', health: 'passing', weight: 10 } as const

export const addressOf = (index: number): string => `127.1.${Math.floor(index / 250)}.${(index % 250) + 1}`

/** Creates `count` members that offer the `web` service, with node IDs as long as real ones. */
export const webHosts = (count: number, more: (index: number) => Partial<MemberSnapshot> = () => ({})) =>
  Array.from({ length: count }, (_, index) =>
    member(`n${index}`, {
      id: `12D3Koo${String(index).padStart(45, 'W')}` as NodeId,
      addresses: [`/ip4/${addressOf(index)}/tcp/7946`] as Address[],
      services: [WEB],
      ...more(index),
    }),
  )

/** Encodes a DNS query. Adds an EDNS record if `udpPayloadSize` is given. */
export function queryFor(name: string, type = 'A', udpPayloadSize?: number): Buffer {
  const opt = { type: 'OPT', name: '.', extendedRcode: 0, ednsVersion: 0, flags: 0, flag_do: false } as const
  const additionals = udpPayloadSize === undefined ? [] : [{ ...opt, udpPayloadSize, options: [] }]
  return encode({ type: 'query', id: 7, flags: 0x100, questions: [{ name, type: type as 'A' }], additionals })
}

export function read(response: Uint8Array | undefined) {
  const { answers = [], additionals = [], flag_tc: truncated, flags = 0 } = decode(Buffer.from(response!))
  const data = answers.map(record => (record as { data: unknown }).data)
  return { rcode: flags & 15, truncated, data, answers, additionals: additionals.filter(({ type }) => type !== 'OPT') }
}

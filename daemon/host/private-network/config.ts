import * as z from 'zod'
import { parseSubnet } from '../../../protocol/input/ipv4.ts'

const MIN_ADDRESSES = 512
const MAX_ADDRESSES = 2 ** 24

function isUsable(text: string): boolean {
  const { size = 0 } = parseSubnet(text) ?? {}
  return size >= MIN_ADDRESSES && size <= MAX_ADDRESSES && !/^\s*(0|127|169\.254|22[4-9]|2[3-5]\d)\./.test(text)
}

export const networkSchema = z
  .strictObject({
    range: z
      .string()
      .refine(isUsable, 'expected a range of private IPv4 addresses from /8 to /23, such as 10.48.0.0/12')
      .default('10.48.0.0/12'),
    port: z.number().int().min(1).max(65_535).optional(),
    mtu: z.number().int().min(576).max(9_000).optional(),
  })
  .prefault({})
export type NetworkConfig = z.infer<typeof networkSchema>

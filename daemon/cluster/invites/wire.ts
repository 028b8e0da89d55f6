import * as z from 'zod'
import { fields, INVITE_FACT_KINDS, type InviteFact, LIMITS } from '../../../protocol/index.ts'

/** A statement about an invite as it is stored and sent, not verified yet. */
export const itemSchema = z.tuple([z.enum(INVITE_FACT_KINDS), fields.bytes(LIMITS.inviteRevocation)])
export type Item = z.infer<typeof itemSchema>

export const toItem = ({ kind, statement }: InviteFact): Item => [kind, statement.bytes]

import type { Refusal } from '../state/value.ts'

export const isRefusal = <T extends object>(result: T | Refusal): result is Refusal => 'refused' in result

export const refuse = (refused: Refusal['refused'], reason: string): Refusal => ({ refused, reason })

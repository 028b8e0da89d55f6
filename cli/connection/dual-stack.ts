/**
 * Options for a connection to a name with several addresses. Node tries one address at a time, and by default gives
 * each up after 250 ms, which no distant server can meet. This limit allows for a satellite link and one lost packet.
 */
export const DUAL_STACK = { autoSelectFamilyAttemptTimeout: 2_500 } as const

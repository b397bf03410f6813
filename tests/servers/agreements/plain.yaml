# The plain site meets the default time limits, which allow for the default net_ticktime.
# Its preemption fails V1 and V5, because the VIP moves twice. That check has no measure, so no deviation can accept it.
deviations: []

"""Observes the user's application from the brokers and from its output, and judges it after a fault.

The run first watches the brokers' counters for up to 12 s. After the fault, a service must do again what it did then:

- run. Its ``restart:`` policy applies, and restarts are reported;
- publish, and to each replicated queue that it supplied at least every 2 s;
- subscribe to its queue, or to a new one if that was exclusive or deleted itself;
- acknowledge messages, or log their ids;
- work on as many connections. A pool passes with fewer if its rate is back;
- hold no more connections than before, within 20 s.

A service's usual pause between messages is not counted against a limit, and a consumer is not blamed while nothing is
published.
"""

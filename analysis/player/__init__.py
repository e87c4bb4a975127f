"""Extract scenes from some rounds of a run, for the player's page and for GIFs."""

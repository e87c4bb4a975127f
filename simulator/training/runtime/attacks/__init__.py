"""Apply the adversary's attacks to vector values and collectives."""

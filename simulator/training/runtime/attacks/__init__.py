"""Apply the adversary's attacks to vector values, message timing and collectives."""
